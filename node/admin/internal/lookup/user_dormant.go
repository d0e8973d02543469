package lookup

import (
	"context"
	"strings"

	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/route"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// FindLeaver is FindUser for operations that end access. If no live user has the name, it also finds a dormant one.
func FindLeaver(ctx context.Context, v raftfsm.View, text string) (string, error) {
	if _, isExact := v.User(text); isExact || route.Caller(ctx).Role == wire.RoleTeam {
		return FindUser(ctx, v, text)
	}
	if v.HasDormantUser(text) {
		return text, nil
	}
	found := MatchUsers(v, text)
	if len(found) == 0 {
		for _, d := range v.DormantDirectories() {
			name := strings.TrimPrefix(text, raftfsm.UserID(d.Provider.Name, ""))
			found.add(v.DormantNamed(d, name), d.Provider.Name, name)
		}
	}
	return found.only(v, text)
}
