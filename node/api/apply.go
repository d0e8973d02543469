package api

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"time"

	"github.com/danielgtaylor/huma/v2"

	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/internal/task"
	"github.com/sallyport-gateway/sallyport/node/api/manifest"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// PathApply is the path of the operation that applies many documents in one request.
const PathApply = "/v1/apply"

// MaxApplied is the maximum number of documents in one apply request.
const MaxApplied = 5000

// ApplyRequest is a list of documents of any kinds.
type ApplyRequest struct {
	Documents []json.RawMessage `json:"documents" maxItems:"5000" nullable:"false" doc:"Applied in order, each run of one kind concurrently."`
}

// ApplyAnswer holds one result per document, in the order of the request.
type ApplyAnswer struct {
	Items []AppliedDocument `json:"items" nullable:"false"`
	// Calls lists the last day's audited calls that the new policies would decide differently. It is set only for preview=true. If the search
	// timed out, calls before the time in Unseen were not examined.
	Calls  []CallChange `json:"calls,omitempty" nullable:"false"`
	Unseen time.Time    `json:"unseen,omitzero"`
	// Unexamined says what Calls does not cover.
	Unexamined []string `json:"unexamined,omitempty" nullable:"false"`
}

// AppliedDocument is the result of applying one document, or the predicted result in a dry run.
type AppliedDocument struct {
	Outcome       Outcome  `json:"outcome,omitempty" enum:"created,changed,unchanged"`
	SecretChanged bool     `json:"secretChanged,omitempty"`
	Warnings      []string `json:"warnings,omitempty" nullable:"false"`
	// Before and After hold the old and new resource if a dry run would change it.
	Before json.RawMessage `json:"before,omitempty"`
	After  json.RawMessage `json:"after,omitempty"`
	// Forbidden is set in a dry run if the caller's role may not apply the document.
	Forbidden string `json:"forbidden,omitempty"`
	// Error is set if the document was not applied.
	Error *huma.ErrorModel `json:"error,omitempty"`
}

func (r resource[D]) apply(ctx context.Context, a *api, in *putInput, planned *[]raftfsm.Command) (done AppliedDocument, err error) {
	forbidden := r.forbidden(ctx)
	if forbidden != "" && !in.DryRun {
		return done, huma.Error403Forbidden(forbidden)
	}
	before, _, exists := r.find(a.Store.Read(), in.Name)
	out, err := r.write(ctx, a, in, planned)
	if err != nil {
		return done, err
	}
	done = AppliedDocument{Outcome: out.Body.Outcome, SecretChanged: out.Body.SecretChanged, Warnings: out.Body.Warnings, Forbidden: forbidden}
	if !in.DryRun || done.Outcome == Unchanged {
		return done, nil
	}
	if exists {
		done.Before, err = json.Marshal(before)
		if err != nil {
			return done, err
		}
	}
	done.After, err = json.Marshal(out.Body.Resource)
	return done, err
}

func (a *api) registerApply(routes huma.API) {
	type applyInput struct {
		DryRun  bool `query:"dryRun" doc:"Report the result without changing anything."`
		Preview bool `query:"preview" doc:"With dryRun: list audited calls that the new policies would decide differently."`
		Body    ApplyRequest
	}
	type applyOutput struct{ Body ApplyAnswer }
	apply := operation(authz{roles: everyone, teams: true}, http.MethodPost, PathApply, "apply",
		"Create or replace many resources, authorizing each one")
	huma.Register(routes, apply, func(ctx context.Context, in *applyInput) (*applyOutput, error) {
		out := &applyOutput{Body: ApplyAnswer{Items: make([]AppliedDocument, len(in.Body.Documents))}}
		planned := a.applyAll(ctx, in.Body.Documents, in.DryRun, out.Body.Items)
		var err error
		if in.DryRun && in.Preview {
			var p callPreview
			p, err = a.previewPolicies(ctx, planned)
			out.Body.Calls, out.Body.Unseen = p.changed, p.unseen
			out.Body.Unexamined = p.unexamined
		}
		return out, a.problem(ctx, err)
	})
}

// itemError converts err to the problem document of one item. It strips quoted values, which may be secrets.
func (a *api) itemError(ctx context.Context, err error) *huma.ErrorModel {
	refused := &huma.ErrorModel{Status: http.StatusServiceUnavailable}
	err = a.problem(ctx, err)
	if !errors.As(err, &refused) {
		refused.Detail = err.Error()
	}
	for _, detail := range refused.Errors {
		detail.Value = nil
	}
	return refused
}

// applyConcurrency is how many documents of one kind are applied concurrently, so that Raft can batch their writes.
const applyConcurrency = 16

func (a *api) applyAll(ctx context.Context, documents []json.RawMessage, dryRun bool, items []AppliedDocument) (planned []raftfsm.Command) {
	heads := make([]manifest.Envelope, len(documents))
	commands := make([][]raftfsm.Command, len(documents))
	var running task.WaitGroup
	free := make(chan struct{}, applyConcurrency)
	for i, text := range documents {
		if err := ctx.Err(); err != nil {
			items[i].Error = a.itemError(ctx, err)
			continue
		}
		_ = json.Unmarshal(text, &heads[i]) // a malformed document is reported when it is applied
		if i > 0 && heads[i].Kind != heads[i-1].Kind {
			running.Wait() // finish one kind before the next, which may refer to it
			ctx = withPlannedSettings(ctx, items[i-1], commands[i-1])
		}
		free <- struct{}{}
		running.Go(func() {
			defer func() { <-free }()
			head := heads[i]
			kind, known := a.kinds[head.Kind]
			var err error
			if known {
				part := cluster.WithPart(ctx, string(head.Kind)+"/"+head.Metadata.Name)
				items[i], err = kind.apply(part, a, &putInput{Name: head.Metadata.Name, DryRun: dryRun, RawBody: text}, &commands[i])
			} else if _, err = manifest.Decode(text); err == nil {
				err = huma.Error422UnprocessableEntity("the document has no kind")
			}
			if err == nil {
				return
			}
			items[i].Error = a.itemError(ctx, err)
			if items[i].Error.Status == http.StatusForbidden {
				a.auditRefusal(ctx, "apply", "/v1/"+head.Kind.Plural()+"/"+head.Metadata.Name, items[i].Error.Detail)
			}
		})
	}
	running.Wait()
	for _, c := range commands {
		planned = append(planned, c...)
	}
	return planned
}
