package resources

import (
	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/route"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func checks() resource[manifest.Check] {
	return resource[manifest.Check]{
		kind:    manifest.KindCheck,
		writers: route.Security,
		delete:  func(name, _ string) raftfsm.Command { return &raftfsm.DeleteCheck{Name: name} },
		warnings: func(v raftfsm.View, _ *manifest.Check) []string {
			if v.AssertionIssuer() == "" {
				return []string{"the check fails until spec.publicURL of the Cluster resource is set, which identity assertions need"}
			}
			return nil
		},
	}
}
