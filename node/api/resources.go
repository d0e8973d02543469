package api

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"github.com/danielgtaylor/huma/v2"
	jsonv2 "github.com/go-json-experiment/json"

	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/node/api/manifest"
	"github.com/sallyport-gateway/sallyport/node/api/references"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// Outcome is the effect of a write, or its predicted effect in a dry run.
type Outcome string

// The outcomes of a write.
const (
	Created   Outcome = "created"
	Changed   Outcome = "changed"
	Unchanged Outcome = "unchanged"
	Deleted   Outcome = "deleted"
)

// List is the response of a list operation: all items, or one page of them.
type List[D any] struct {
	Items []*D `json:"items" nullable:"false"`
	// Next is set if there are more items. Pass it as the parameter "after" to get them.
	Next string `json:"next,omitempty"`
}

// Applied is the response to a PUT: the resulting resource, or the predicted one in a dry run.
type Applied[D any] struct {
	Outcome Outcome `json:"outcome" enum:"created,changed,unchanged"`
	// SecretChanged reports that a secret changed, which Resource cannot show.
	SecretChanged bool `json:"secretChanged,omitempty"`
	// Warnings describe settings that could not be checked, or that are probably mistakes.
	Warnings []string `json:"warnings,omitempty"`
	// Calls, in a dry run of a policy, lists the last day's audited calls that it would decide differently.
	Calls []CallChange `json:"calls,omitempty"`
	// Destroys and Losses are as in ChangedResource.
	Destroys []string `json:"destroys,omitempty"`
	Losses   Losses   `json:"losses,omitempty" nullable:"false"`
	Resource *D       `json:"resource"`
}

// addEffects adds the losses and notes of an edit that has been tried.
func (a *Applied[D]) addEffects(e *edit) {
	a.Losses = e.Losses
	a.Destroys = e.Losses.Texts()
	a.Warnings = append(a.Warnings, e.Notes...)
}

// plan is a prepared write: the command that would store a document, and the resulting resource.
type plan[D any] struct {
	command       raftfsm.Command // nil if nothing changes
	current       uint64          // the Raft index of the existing record's last change, or 0 if there is no record
	secretChanged bool
	warnings      []string
	notes         []string // see ChangedResource.Notes
	result        *D
}

func (p plan[D]) outcome() Outcome {
	switch {
	case p.command == nil:
		return Unchanged
	case p.current == 0:
		return Created
	default:
		return Changed
	}
}

// resource supplies the kind-specific parts of the generic list, get, put and delete operations. D is the kind's document type.
type resource[D any] struct {
	kind    manifest.Kind
	writers []Role
	delete  func(name, by string) raftfsm.Command
	// checkDelete, if set, returns an error if the resource must not be deleted in its current state.
	checkDelete func(v raftfsm.View, name string) error
	// warnings, if set, returns the warnings about writing a document to v, unless plan is set.
	warnings func(v raftfsm.View, document *D) []string

	// The following default to what manifest.KindInfo provides, which suits a kind without secrets and status.
	list func(raftfsm.View, SearchPage) List[D]
	find func(v raftfsm.View, name string) (document *D, index uint64, ok bool)
	plan func(ctx context.Context, v raftfsm.View, document *D) (plan[D], error)
}

func (r resource[D]) writeAccess() authz {
	return authz{roles: r.writers, teams: slices.Contains(manifest.TeamKinds(), r.kind)}
}

func (a *api) registerResources(routes huma.API) {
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

type nameInput struct {
	Name string `path:"name" maxLength:"63"`
}

type putInput struct {
	Name        string `path:"name" maxLength:"63"`
	DryRun      bool   `query:"dryRun" doc:"Report the result without changing anything."`
	IfMatch     string `header:"If-Match" maxLength:"32" doc:"The ETag that the resource must have, or *."`
	IfNoneMatch string `header:"If-None-Match" maxLength:"1" enum:"*" doc:"* refuses to replace a resource."`
	RawBody     []byte `contentType:"application/json"`
}

type listOutput[D any] struct{ Body List[D] }

type getOutput[D any] struct {
	ETag string `header:"ETag"`
	Body *D
}

type putOutput[D any] struct {
	Status int
	ETag   string `header:"ETag"`
	Body   Applied[D]
}

// register adds the list, get, put and delete operations of one kind.
func register[D any, P documentPointer[D]](a *api, routes huma.API, r resource[D]) {
	setDefaults[D, P](a, &r)
	path, name := "/v1/"+r.kind.Plural(), string(r.kind)
	readers, writers := authz{roles: everyone, teams: true}, r.writeAccess()

	huma.Register(routes, operation(readers, http.MethodGet, path, "list"+name, "List the "+r.kind.Plural()),
		func(_ context.Context, in *SearchPage) (*listOutput[D], error) {
			return &listOutput[D]{r.list(a.Store.Read(), *in)}, nil
		})

	huma.Register(routes, operation(readers, http.MethodGet, path+"/{name}", "get"+name, "Get one "+name),
		func(_ context.Context, in *nameInput) (*getOutput[D], error) {
			d, index, ok := r.find(a.Store.Read(), in.Name)
			if !ok {
				return nil, errNoResource(r.kind, in.Name)
			}
			return &getOutput[D]{ETag: etag(index), Body: d}, nil
		})

	previewers := writers
	previewers.previews = true
	put := operation(previewers, http.MethodPut, path+"/{name}", "put"+name, "Create or replace one "+name)
	put.SkipValidateBody = true // manifest.Decode gives better errors, and never quotes a value
	put.RequestBody = &huma.RequestBody{}
	huma.Register(routes, put, func(ctx context.Context, in *putInput) (*putOutput[D], error) {
		var planned []raftfsm.Command
		out, err := r.write(ctx, a, in, &planned)
		if err == nil && in.DryRun && r.kind == manifest.KindPolicy && out.Body.Outcome != Unchanged {
			var p callPreview
			p, err = a.previewPolicies(ctx, planned)
			out.Body.Calls, out.Body.Warnings = p.changed, append(out.Body.Warnings, p.unexamined...)
		}
		return out, a.problem(ctx, err)
	})
	a.kinds[r.kind] = r
	schema := routes.OpenAPI().Components.Schemas.Schema(reflect.TypeFor[D](), true, name)
	put.RequestBody.Content["application/json"].Schema = schema

	remove := operation(writers, http.MethodDelete, path+"/{name}", "delete"+name, "Delete one "+name)
	remove.DefaultStatus = http.StatusNoContent
	huma.Register(routes, remove, func(ctx context.Context, in *nameInput) (*struct{}, error) {
		return nil, a.problem(ctx, r.remove(ctx, a, in.Name))
	})
}

// committedBefore returns the log index at which an earlier attempt of the request in ctx was committed.
func committedBefore(ctx context.Context, v raftfsm.View) (index uint64, ok bool) {
	first, ok := v.Repeated(cluster.RequestOf(ctx, (*raftfsm.CommitChange)(nil)))
	return first.Index, ok && first.Err == nil
}

// maxAttempts limits how often a write is retried after a conflicting write.
const maxAttempts = 8

// write handles a PUT. In a dry run by a caller who may write, it appends the Raft command to *planned instead of committing it.
func (r resource[D]) write(ctx context.Context, a *api, in *putInput, planned *[]raftfsm.Command) (*putOutput[D], error) {
	if err := a.requireOwn(ctx, r.kind, in.Name); err != nil {
		return nil, err
	}
	document, err := r.decode(in)
	if err != nil {
		return nil, err
	}
	writers := r.writeAccess()
	for attempt := 1; ; attempt++ {
		view := a.Store.Read()
		// Recognize a retried request before evaluating If-Match or If-None-Match, which no longer hold if the first request succeeded.
		if index, ok := committedBefore(ctx, view); ok {
			return r.retriedPut(view, in.Name, index)
		}
		p, err := r.plan(ctx, view, document)
		if err = cmp.Or(err, ctx.Err()); err != nil { // the plan may be incomplete if the client has disconnected
			return nil, err
		}
		if err := precondition(in, p.current); err != nil {
			return nil, err
		}
		if err := checkTeamTotalsAfter(caller(ctx).teamIn(view), view, p.command); err != nil {
			return nil, err
		}
		notes, err := reviewSingleWrite(view, p.command)
		if err != nil {
			return nil, err
		}
		if put, ok := p.command.(*raftfsm.PutTeam); ok {
			if draft := view.Draft(); draft.Apply(put) == nil { // reviewSingleWrite has reported a failure
				notes = append(notes, a.leftoverWarnings(view, draft.Read(), in.Name)...)
			}
		}
		p.warnings = slices.Concat(p.warnings, notes, noteCapsUnderAllowance(view, p.command))
		out := &putOutput[D]{Status: http.StatusOK, Body: Applied[D]{
			Outcome: p.outcome(), SecretChanged: p.secretChanged, Warnings: append(p.warnings, manifest.TextWarnings(in.RawBody)...),
			Resource: p.result,
		}}
		for _, w := range references.Of(ctx, view, any(p.result).(manifest.Resource)) {
			out.Body.Warnings = append(out.Body.Warnings, w.Text())
		}
		if p.command == nil {
			out.ETag = etag(p.current)
			return out, nil
		}
		a.spareAccounts(p.command)
		e := &edit{
			ChangedResource: ChangedResource{ResourceName: ResourceName{r.kind, in.Name}, Outcome: p.outcome(), SecretChanged: p.secretChanged},
			command:         p.command, version: p.current,
		}
		if in.DryRun {
			_ = (&changePlan{api: a, draft: view.Draft()}).try(e) // a command that fails destroys nothing
			out.Body.addEffects(e)
		}
		if in.DryRun && !writers.permits(caller(ctx).role) {
			return out, nil
		}
		if in.DryRun {
			*planned = append(*planned, p.command)
			return out, a.protect(ctx, p.command)
		}
		index, err := a.commitEdit(ctx, view, e)
		switch {
		case errors.Is(err, raftfsm.ErrConflict) && conditional(in):
			return nil, huma.Error412PreconditionFailed("the resource was changed meanwhile: read it again")
		case errors.Is(err, raftfsm.ErrConflict) && attempt < maxAttempts:
			continue
		case err != nil:
			return nil, err
		}
		if p.current == 0 {
			out.Status = http.StatusCreated
		}
		out.ETag = etag(index)
		out.Body.addEffects(e)
		if now, _, ok := r.find(a.Store.Read(), in.Name); ok {
			out.Body.Resource = now
		}
		return out, nil
	}
}

// retriedPut builds the response to a retried PUT whose first attempt was committed at index, but whose response was lost.
func (r resource[D]) retriedPut(v raftfsm.View, name string, index uint64) (*putOutput[D], error) {
	document, _, ok := r.find(v, name)
	if !ok {
		return nil, huma.Error410Gone(
			fmt.Sprintf("this write was carried out, and the %s %q was deleted since", strings.ToLower(string(r.kind)), name),
		)
	}
	return &putOutput[D]{Status: http.StatusOK, ETag: etag(index), Body: Applied[D]{Outcome: Changed, Resource: document}}, nil
}

// decode parses and validates the body of a PUT.
func (r resource[D]) decode(in *putInput) (*D, error) {
	read, err := manifest.Decode(in.RawBody)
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
	if name := read.Head().Metadata.Name; name != in.Name {
		problems = append(problems, manifest.Problem{
			Pointer: "/metadata/name",
			Message: fmt.Sprintf("is %q, but the path says %q", name, in.Name),
		})
	}
	if len(problems) > 0 {
		return nil, problems
	}
	return document, nil
}

func (r resource[D]) remove(ctx context.Context, a *api, name string) error {
	if err := a.requireOwn(ctx, r.kind, name); err != nil {
		return err
	}
	for attempt := 1; ; attempt++ {
		view, e := a.Store.Read(), &edit{ChangedResource: ChangedResource{ResourceName: ResourceName{r.kind, name}}, isFinal: true}
		if _, ok := committedBefore(ctx, view); ok {
			return nil // a retry: the first request succeeded, but its response was lost
		}
		refused := r.planEdit(ctx, view, e)
		if e.command == nil {
			return errNoResource(r.kind, name)
		}
		if err := cmp.Or(a.protect(ctx, e.command), refused); err != nil {
			return err
		}
		_, err := a.commitEdit(ctx, view, e)
		if errors.Is(err, raftfsm.ErrNotFound) {
			return errNoResource(r.kind, name)
		}
		if !errors.Is(err, raftfsm.ErrConflict) || attempt == maxAttempts {
			return err
		}
	}
}

func errNoResource(k manifest.Kind, name string) error {
	return huma.Error404NotFound(fmt.Sprintf("there is no %s %q", strings.ToLower(string(k)), name))
}

func etag(index uint64) string { return strconv.Quote(strconv.FormatUint(index, 10)) }

func conditional(in *putInput) bool { return in.IfMatch != "" || in.IfNoneMatch != "" }

// precondition evaluates If-Match and If-None-Match (RFC 9110, section 13.1).
func precondition(in *putInput, current uint64) error {
	switch {
	case in.IfNoneMatch != "" && current != 0:
		return huma.Error412PreconditionFailed("the resource exists already")
	case in.IfMatch != "" && current == 0:
		return huma.Error412PreconditionFailed("the resource does not exist")
	case in.IfMatch != "" && in.IfMatch != "*" && in.IfMatch != etag(current):
		return huma.Error412PreconditionFailed("the resource was changed meanwhile, its ETag is " + etag(current) + ": read it again")
	}
	return nil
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
