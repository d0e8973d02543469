package references

import (
	"slices"
	"strings"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// checkTeamResource reports what a team's resource does that the team could no longer make it do. Such a resource stays in force.
func (c *checker) checkTeamResource(r manifest.Resource) {
	kind, name := c.head.Kind, c.head.Metadata.Name
	t := manifest.Owner(c.view, kind, name)
	if !manifest.Controls(c.view, t, kind, name) {
		return
	}
	for _, p := range manifest.UnlistedCallers(c.view, t, r) {
		c.report(p.Pointer, p.Fault+", but still has effect: have the team correct this resource, or add the caller to the team")
	}
	var probes manifest.Problems
	switch r := r.(type) {
	case *manifest.Redaction:
		if record := r.Record(); testsValues(&record) {
			probes = manifest.RedactionProbes(c.view, t, &record)
		}
	case *manifest.Policy:
		probes = manifest.ApprovalProbes(c.view, t, new(r.Record()))
	}
	for _, p := range probes {
		c.report(p.Pointer, p.Message)
	}
}

// testsValues reports whether a redaction can compare data with a guess, by a pattern or by a filter in a field.
func testsValues(r *raftfsm.Redaction) bool {
	return len(r.Patterns) > 0 || slices.ContainsFunc(r.Fields, func(field string) bool { return strings.Contains(field, "?") })
}
