package admin

import (
	"time"

	"github.com/sallyport-gateway/sallyport/node/admin/internal/resources"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// MayShareAccount returns nil if a user may connect an upstream's shared account. That happens on a page outside the admin API, but under
// the API's rules.
func MayShareAccount(v raftfsm.View, user, upstream string, now time.Time) error {
	return resources.MayShareAccount(v, user, upstream, now)
}
