package adminconsole

import (
	"slices"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/internal/mcp/toolname"
)

// guardsAt returns the redactions and checks that apply to an upstream, including those for all upstreams.
func (q *request) guardsAt(upstream string) (guards []manifest.Resource, _ error) {
	for _, k := range []manifest.Kind{manifest.KindRedaction, manifest.KindCheck} {
		all, err := q.api.List(q.ctx, k)
		if err != nil {
			return nil, err
		}
		guards = append(guards, slices.DeleteFunc(all, func(r manifest.Resource) bool { return !isGuardAt(r, upstream) })...)
	}
	return guards, nil
}

func isGuardAt(guard manifest.Resource, upstream string) bool {
	var upstreams, tools []string
	switch g := guard.(type) {
	case *manifest.Redaction:
		upstreams, tools = g.Spec.Upstreams, g.Spec.Tools
	case *manifest.Check:
		upstreams, tools = g.Spec.Upstreams, g.Spec.Tools
	}
	if len(upstreams) > 0 {
		return slices.Contains(upstreams, upstream)
	}
	return len(tools) == 0 || slices.ContainsFunc(tools, func(name string) bool {
		pattern, _, hasUpstream := toolname.Split(name)
		return !hasUpstream || toolname.Match(pattern, upstream)
	})
}
