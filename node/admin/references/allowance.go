package references

import (
	"slices"
	"strings"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/node/identity/access"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// allowanceNotes says where a resource takes part in an onStale allowance that checks or identity assertions cut short. Both need an
// assertion from a voter.
func allowanceNotes(v raftfsm.View, head *manifest.Envelope) []Warning {
	kind, name := head.Kind, head.Metadata.Name
	if kind != manifest.KindCluster && kind != manifest.KindUpstream && kind != manifest.KindCheck {
		return nil
	}
	var limited []string
	for u := range v.Upstreams() {
		isUnaffected := (kind == manifest.KindUpstream && u.Name != name) || (kind == manifest.KindCluster && u.StaleMillis != 0)
		if access.Allowance(v, u) == 0 || isUnaffected {
			continue
		}
		isLimited := u.Assertion.Enabled && kind != manifest.KindCheck
		for c := range v.Checks() {
			isRelevant := kind != manifest.KindCheck || c.Name == name
			isLimited = isLimited || (isRelevant && !c.Shadow && mayApplyTo(c, u.Name))
		}
		if isLimited {
			limited = append(limited, u.Name)
		}
	}
	if limited == nil {
		return nil
	}
	return []Warning{{
		Kind: kind, Name: name, IsNote: true,
		Message: "checks or identity assertions limit the onStale allowance of " + strings.Join(limited, ", ") + ": a node that reaches no " +
			"voter refuses the calls that need them, at once for a new caller and within five minutes for the others",
	}}
}

func mayApplyTo(c *raftfsm.Check, upstream string) bool {
	mayBeOfUpstream := func(tool string) bool {
		prefix, _, isQualified := strings.Cut(tool, "/")
		return !isQualified || prefix == upstream || strings.Contains(prefix, "*")
	}
	return (len(c.Upstreams) == 0 || slices.Contains(c.Upstreams, upstream)) &&
		(len(c.Tools) == 0 || slices.ContainsFunc(c.Tools, mayBeOfUpstream))
}
