package oversight

import (
	"cmp"
	"context"

	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/lookup"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/route"
	"github.com/sallyport-gateway/sallyport/node/audit"
	"github.com/sallyport-gateway/sallyport/node/identity"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// addNames sets UserName and Caller in audit records. The log itself holds only ids, so that it keeps no name of a user who is erased.
func addNames(ctx context.Context, v raftfsm.View, records []audit.Record) {
	bearer := map[string]string{}
	isShared := map[string]bool{}
	for i := range records {
		r := &records[i]
		r.UserName = lookup.UserName(ctx, v, r.User)
		if other, isTaken := bearer[r.UserName]; isTaken && other != r.User {
			isShared[r.UserName] = true
		}
		bearer[r.UserName] = r.User
	}
	for i := range records {
		r := &records[i]
		name := cmp.Or(r.UserName, r.User)
		token := r.Token
		if r.UserName != "" && isShared[r.UserName] {
			name += " (" + r.User + ")"
		}
		if route.Caller(ctx).Role == wire.RoleTeam {
			token = "" // a user's apps are listed only with the user
		}
		r.Caller = ""
		if route.IsAboutCall(r.Kind) {
			r.Caller = identity.DescribeCaller(v, identity.DescribeWorkload(r.Agent, r.Workload), name, token)
		}
	}
}
