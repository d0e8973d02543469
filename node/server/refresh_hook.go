//go:build !faults

package server

import (
	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/node/credential/refresh"
)

// refreshHook does nothing. Builds with the tag "faults" use it to pause a token refresh at each step.
func refreshHook(string, *cluster.Node) func(refresh.Step, string) {
	return func(refresh.Step, string) {}
}
