package policy

import (
	"slices"
	"time"

	"github.com/sallyport-gateway/sallyport/api/policytext"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// Restricts reports whether a stored policy forbids something or requires an approval. A text that cannot be parsed denies every call.
func Restricts(p *raftfsm.Policy) bool {
	all, err := statements(p)
	return err != nil || slices.ContainsFunc(all, func(s *statement) bool { return s.forbid })
}

// PermitsOf describes the permits of a stored policy that are in force at a time.
func PermitsOf(p *raftfsm.Policy, now time.Time) (permits []policytext.Clause) {
	all, _ := statements(p) // a text that cannot be parsed permits nothing
	for _, s := range all {
		hasEnded := !s.end.IsZero() && !now.Before(s.end)
		if !s.forbid && !p.Shadow && !hasEnded {
			permits = append(permits, (&source{statement: s}).clause(actionCallTool, s.tree))
		}
	}
	return permits
}
