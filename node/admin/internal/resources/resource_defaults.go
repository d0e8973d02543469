package resources

import (
	"context"
	"time"

	"github.com/danielgtaylor/huma/v2"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/route"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// documentPointer constrains a type parameter to *D, where *D is a manifest.Resource.
type documentPointer[D any] interface {
	*D
	manifest.Resource
}

// setDefaults derives the operations that r leaves out from the description of its kind.
func setDefaults[D any, P documentPointer[D]](a *API, r *resource[D]) {
	info := r.kind.Info()
	if r.list == nil {
		r.list = func(v raftfsm.View, p route.SearchPage) *wire.List[D] {
			nameOf := func(d manifest.Resource) string { return d.Head().Metadata.Name }
			return route.SearchOf(p, info.All(v), nameOf, func(d manifest.Resource) *D { return d.(P) })
		}
	}
	if r.find == nil {
		r.find = func(v raftfsm.View, name string) (*D, uint64, bool) {
			found, index := info.Find(v, name)
			document, ok := found.(P)
			return document, index, ok
		}
	}
	if r.plan == nil {
		r.plan = func(_ context.Context, v raftfsm.View, d *D) (plan[D], error) {
			command, result := info.Put(P(d), a.Now())
			p, err := planned[D](v, result.(P), command)
			if r.check != nil && err == nil {
				err = r.check(v, d)
			}
			if r.warnings != nil {
				p.warnings = r.warnings(v, d)
			}
			return p, err
		}
	}
}

// planned builds the plan for a command that stores result. The plan has no command if only the timestamps would change.
func planned[D any, P documentPointer[D]](v raftfsm.View, result P, command raftfsm.Command) (plan[D], error) {
	old, index := result.Head().Kind.Info().Find(v, result.Head().Metadata.Name)
	p := plan[D]{command: command, current: index, result: result}
	if old == nil {
		return p, nil
	}
	m := &old.Head().Metadata
	stamped := *m
	m.Created, m.Modified = time.Time{}, time.Time{}
	equal, err := equalDocuments(old, result)
	*m = stamped
	if equal {
		p.command = nil
		p.result = old.(P)
	}
	return p, err
}

// listKinds replaces manifest.AnyKind in the schemas, which huma takes from struct tags, with the kinds.
func listKinds(description *huma.OpenAPI, added *huma.Operation) {
	expand := func(s *huma.Schema) {
		if s != nil && len(s.Enum) == 1 && s.Enum[0] == manifest.AnyKind {
			s.Enum = nil
			for _, name := range manifest.KindNames() {
				s.Enum = append(s.Enum, name)
			}
			s.PrecomputeMessages()
		}
	}
	for _, s := range description.Components.Schemas.Map() {
		expand(s.Properties["kind"])
	}
	for _, parameter := range added.Parameters {
		expand(parameter.Schema)
	}
}
