package resources

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/sallyport-gateway/sallyport/node/identity/access"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// lengthenedAllowance describes the allowance (spec.onStale) that c lengthens, or returns "". Only owners may do that.
func lengthenedAllowance(v raftfsm.View, c raftfsm.Command) string {
	switch c := c.(type) {
	case *raftfsm.PutSettings:
		if limit := access.ClusterAllowance(v); time.Duration(c.Settings.StaleMillis)*time.Millisecond > limit {
			return "spec.onStale to more than " + describeAllowance(limit)
		}
	case *raftfsm.PutUpstream:
		next := &c.Upstream
		old, _ := v.Upstream(next.Name)
		old = cmp.Or(old, &raftfsm.Upstream{})
		limit := access.Allowance(v, &raftfsm.Upstream{UserData: old.UserData || next.UserData}) // what the upstream would inherit
		if old.UserData || !next.UserData {
			limit = max(limit, access.Allowance(v, old))
		}
		if access.Allowance(v, next) > limit {
			return fmt.Sprintf("the onStale allowance of server %s, by spec.onStale or spec.userData, to more than %s",
				next.Name, describeAllowance(limit))
		}
	}
	return ""
}

func describeAllowance(d time.Duration) string {
	if d == 0 {
		return "refuse"
	}
	return d.String()
}

// longerAllowanceWarnings warns if next shortens the cluster's allowance while upstreams keep a longer one of their own.
func longerAllowanceWarnings(v raftfsm.View, next *raftfsm.Settings) []string {
	allowance := time.Duration(next.StaleMillis) * time.Millisecond
	var names []string
	for u := range v.Upstreams() {
		if u.StaleMillis != 0 && access.Allowance(v, u) > allowance {
			names = append(names, u.Name)
		}
	}
	if len(names) == 0 || allowance >= access.ClusterAllowance(v) {
		return nil
	}
	return []string{"these servers keep their own, longer spec.onStale: " + strings.Join(names, ", ")}
}
