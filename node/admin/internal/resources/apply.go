package resources

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"

	"github.com/danielgtaylor/huma/v2"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/internal/task"
)

type applyInput struct {
	DryRun  bool `query:"dryRun" doc:"Report the result without changing anything."`
	Preview bool `query:"preview" doc:"With dryRun: list audited calls that the new policies would decide differently."`
	Body    wire.ApplyRequest
}

func (a *API) serveApply(ctx context.Context, in *applyInput) (*wire.ApplyAnswer, error) {
	answer, err := a.answerApply(ctx, in.Body.Documents, wire.ChangeMode{DryRun: in.DryRun, Preview: in.Preview})
	return &answer, err
}

// itemError converts err to the problem document of one item. It strips quoted values, which may be secrets.
func (a *API) itemError(ctx context.Context, err error) *huma.ErrorModel {
	refused := &huma.ErrorModel{Status: http.StatusServiceUnavailable}
	err = a.Problem(ctx, err)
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

// answerApply applies the documents, and describes the successful ones together, as if they had been one change.
func (a *API) answerApply(ctx context.Context, documents []json.RawMessage, mode wire.ChangeMode) (out wire.ApplyAnswer, err error) {
	before := a.Store.Read()
	edits := a.applyEach(ctx, documents, mode.DryRun)
	whole := &changePlan{api: a, before: before, draft: a.Store.Read().Draft()}
	var applied []*wire.AppliedDocument
	out.Items = make([]wire.AppliedDocument, len(edits))
	for i, e := range edits {
		item := &out.Items[i]
		if e.err != nil {
			item.Error = a.itemError(ctx, e.err)
			if item.Error.Status == http.StatusForbidden {
				a.AuditRefusal(ctx, "apply", "/v1/"+e.Kind.Plural()+"/"+e.Name, item.Error.Detail)
			}
			continue
		}
		*item = wire.AppliedDocument{Outcome: e.Outcome, SecretChanged: e.SecretChanged, Losses: e.Losses, Forbidden: e.Forbidden}
		whole.edits = append(whole.edits, e)
		applied = append(applied, item)
		if mode.DryRun && e.command != nil {
			whole.steps = append(whole.steps, e)
			_ = whole.draft.Apply(e.command) // the documents are independent, so one that fails would leave the others in effect
			if err := showVersions(item, a.kinds[e.Kind].stored(before, e.Name), e.result); err != nil {
				return out, err
			}
			item.Before, item.After = withoutKeys(e.Kind, item.Before), withoutKeys(e.Kind, item.After)
		}
	}
	answer := whole.answer(ctx)
	out.Warnings = answer.Warnings
	for i, item := range applied {
		item.Warnings = answer.Items[i].Warnings
		item.Notes = answer.Items[i].Notes
	}
	if mode.DryRun && mode.Preview {
		var preview callPreview
		preview, err = a.previewPolicies(ctx, whole)
		out.Calls = preview.changed
		out.Unseen = preview.unseen
		out.Unexamined = preview.unexamined
	}
	return out, err
}

// showVersions sets Before and After. old is nil for a new resource.
func showVersions(item *wire.AppliedDocument, old, next manifest.Resource) (err error) {
	item.After, err = json.Marshal(next)
	if err == nil && old != nil {
		item.Before, err = json.Marshal(old)
	}
	return err
}

// applyEach runs one change for each document, and returns their edits. The edit of a refused document has its error.
func (a *API) applyEach(ctx context.Context, documents []json.RawMessage, dryRun bool) []*edit {
	edits := make([]*edit, len(documents))
	var running task.ErrGroup
	running.SetLimit(applyConcurrency)
	var kind manifest.Kind
	for i, text := range documents {
		var head manifest.Envelope
		_ = json.Unmarshal(text, &head) // a malformed document is reported when it is planned
		if i > 0 && head.Kind != kind {
			_ = running.Wait() // finish one kind before the next, which may refer to it
			if dryRun {
				ctx = withPlannedSettings(ctx, edits[i-1])
			}
		}
		kind = head.Kind
		e := &edit{ChangedResource: wire.ChangedResource{ResourceName: wire.ResourceName{Kind: kind, Name: head.Metadata.Name}}, document: text}
		edits[i] = e
		running.Go(func() error {
			e.err = task.Run(func() error {
				p, err := a.changeOne(cluster.WithPart(ctx, string(e.Kind)+"/"+e.Name), dryRun, *e)
				if err == nil {
					edits[i] = p.edits[0]
				}
				return err
			})
			return nil
		})
	}
	_ = running.Wait() // the errors are in the edits
	return edits
}
