package resources

import (
	"bytes"
	"context"
	"fmt"
	"net/http"
	"reflect"
	"slices"

	"github.com/danielgtaylor/huma/v2"
	jsonv2 "github.com/go-json-experiment/json"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/route"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// plan is a prepared write: the command that would store a document, and the resulting resource.
type plan[D any] struct {
	command       raftfsm.Command // nil if nothing changes
	current       uint64          // the Raft index of the existing record's last change, or 0 if there is no record
	secretChanged bool
	warnings      []string
	notes         []string // see ChangedResource.Notes
	result        *D
}

func (p plan[D]) outcome() wire.Outcome {
	switch {
	case p.command == nil:
		return wire.Unchanged
	case p.current == 0:
		return wire.Created
	default:
		return wire.Changed
	}
}

// resource supplies the kind-specific parts of the generic list, get, put and delete operations. D is the kind's document type.
type resource[D any] struct {
	kind    manifest.Kind
	writers route.Access
	delete  func(name, by string) raftfsm.Command
	// checkDelete, if set, returns an error if the resource must not be deleted in its current state.
	checkDelete func(v raftfsm.View, name string) error
	// check, if set, returns an error if a document must not be written to v. Only the default plan calls it.
	check func(v raftfsm.View, document *D) error
	// warnings, if set, returns the warnings about writing a document to v, unless plan is set.
	warnings func(v raftfsm.View, document *D) []string

	// The following default to what manifest.KindInfo provides, which suits a kind without secrets and status.
	list func(raftfsm.View, route.SearchPage) *wire.List[D]
	find func(v raftfsm.View, name string) (document *D, index uint64, ok bool)
	plan func(ctx context.Context, v raftfsm.View, document *D) (plan[D], error)
}

func (r resource[D]) writeAccess() route.Access {
	if slices.Contains(manifest.TeamKinds(), r.kind) {
		return r.writers.AndTeams()
	}
	return r.writers
}

func (a *API) registerKinds(routes route.Table) {
	routes.OpenAPI().OnAddOperation = append(routes.OpenAPI().OnAddOperation, listKinds)
	register(a, routes, a.settings())
	register(a, routes, a.identityProviders())
	register(a, routes, a.teams())
	register(a, routes, a.agents())
	register(a, routes, a.roles())
	register(a, routes, a.redactions())
	register(a, routes, checks())
	register(a, routes, toolsets())
	register(a, routes, a.policies())
	register(a, routes, a.upstreams())
}

type putInput struct {
	Name        string `path:"name" maxLength:"63"`
	DryRun      bool   `query:"dryRun" doc:"Report the result without changing anything."`
	IfMatch     string `header:"If-Match" maxLength:"32" doc:"The ETag that the resource must have, or *."`
	IfNoneMatch string `header:"If-None-Match" maxLength:"1" enum:"*" doc:"* refuses to replace a resource."`
	RawBody     []byte `contentType:"application/json"`
}

type deleteInput struct {
	route.NameInput
	IfMatch string `header:"If-Match" maxLength:"32" doc:"The ETag that the resource must have, or *."`
}

type putOutput[D any] struct {
	Status int
	ETag   string `header:"ETag"`
	Body   wire.Applied[D]
}

// register adds the list, get, put and delete operations of one kind.
func register[D any, P documentPointer[D]](a *API, routes route.Table, r resource[D]) {
	setDefaults[D, P](a, &r)
	path := "/v1/" + r.kind.Plural()
	name := string(r.kind)
	readers, writers := route.Everyone.AndTeams(), r.writeAccess()

	route.Handle(routes, route.Operation(readers, http.MethodGet, path, "list"+name, "List the "+r.kind.Plural()),
		func(ctx context.Context, in *route.SearchPage) (*wire.List[D], error) {
			list := listWithMarks[D, P](r, a.Store.Read(), *in)
			for _, d := range list.Items {
				a.hideKeysFromReader(ctx, d)
				manifest.LabelClaims(P(d))
			}
			return list, nil
		})

	route.HandleRaw(routes, route.Operation(readers, http.MethodGet, path+"/{name}", "get"+name, "Get one "+name),
		func(ctx context.Context, in *route.NameInput) (*route.GetOutput[D], error) {
			d, index, ok := r.find(a.Store.Read(), in.Name)
			if !ok {
				return nil, route.ErrNoResource(r.kind, in.Name)
			}
			a.hideKeysFromReader(ctx, d)
			manifest.LabelClaims(P(d))
			return &route.GetOutput[D]{ETag: route.ETag(index), Body: d}, nil
		})

	previewers := writers
	previewers.Previews = true
	put := route.Operation(previewers, http.MethodPut, path+"/{name}", "put"+name, "Create or replace one "+name)
	put.SkipValidateBody = true // manifest.Decode gives better errors, and never quotes a value
	put.RequestBody = &huma.RequestBody{}
	route.HandleRaw(routes, put, func(ctx context.Context, in *putInput) (*putOutput[D], error) {
		return r.put(ctx, a, in)
	})
	a.kinds[r.kind] = r
	schema := routes.OpenAPI().Components.Schemas.Schema(reflect.TypeFor[D](), true, name)
	put.RequestBody.Content["application/json"].Schema = schema

	remove := route.Operation(writers, http.MethodDelete, path+"/{name}", "delete"+name, "Delete one "+name)
	route.HandleRaw(routes, remove, func(ctx context.Context, in *deleteInput) (*struct{}, error) {
		return nil, a.deleteResource(ctx, wire.ResourceName{Kind: r.kind, Name: in.Name}, condition{ifMatch: in.IfMatch})
	})
}

// decode parses and validates the document of an edit.
func (r resource[D]) decode(e *edit) (*D, error) {
	read, err := manifest.Decode(e.document)
	if err != nil {
		return nil, err
	}
	document, ok := read.(any).(*D)
	if !ok {
		return nil, manifest.Problems{{
			Pointer: "/kind", Message: fmt.Sprintf("is %s, but the URL path is for %s", read.Head().Kind, r.kind.Plural()),
		}}
	}
	problems := append(read.Validate(), manifest.Unresolved(read)...)
	if name := read.Head().Metadata.Name; name != e.Name {
		problems = append(problems, manifest.Problem{
			Pointer: "/metadata/name",
			Message: fmt.Sprintf("is %q, but the path says %q", name, e.Name),
		})
	}
	if len(problems) > 0 {
		return nil, problems
	}
	return document, nil
}

// equalDocuments reports whether two documents have the same JSON encoding. Callers clear the timestamps first.
func equalDocuments(x, y manifest.Resource) (bool, error) {
	one, err := canonicalJSON(x)
	if err != nil {
		return false, err
	}
	other, err := canonicalJSON(y)
	return bytes.Equal(one, other), err
}

func canonicalJSON(r manifest.Resource) ([]byte, error) {
	text, err := jsonv2.Marshal(r, jsonv2.Deterministic(true), jsonv2.OmitZeroStructFields(true))
	if err != nil {
		return nil, fmt.Errorf("compare %s %s: %w", r.Head().Kind, r.Head().Metadata.Name, err)
	}
	return text, nil
}
