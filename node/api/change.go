package api

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/danielgtaylor/huma/v2"

	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/node/api/manifest"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// PathChanges is the path of the operation that changes many resources atomically.
const PathChanges = "/v1/changes"

// MaxChangeBytes is the maximum size of a ChangeRequest, after decompression.
const MaxChangeBytes = 32 << 20

// BodyLimit returns how many bytes of r's body a node may buffer before the leader has authenticated the request. Only a caller with a
// known admin token, or on the local socket, may send a large change.
func BodyLimit(r *http.Request, v raftfsm.View) int64 {
	if r.URL.Path != PathChanges {
		return maxBody
	}
	_, text, _ := strings.Cut(r.Header.Get("Authorization"), " ")
	_, hash, _ := crypto.ParseToken(strings.TrimSpace(text)) // no token has the zero hash
	token, known := v.AdminTokenByHash(hash)
	if _, local := LocalOf(r.Context()); local || known && !v.AdminTokenRevoked(token) {
		return MaxChangeBytes
	}
	return maxBody
}

// ResourceName identifies a resource.
type ResourceName struct {
	Kind manifest.Kind `json:"kind" enum:"KIND"`
	Name string        `json:"name" maxLength:"63"`
}

// String returns the name as the command line shows it, such as policy/finance.
func (n ResourceName) String() string { return strings.ToLower(string(n.Kind)) + "/" + n.Name }

// ChangeRequest is a change of the configuration that takes effect as a whole or not at all.
type ChangeRequest struct {
	Documents []json.RawMessage `json:"documents,omitempty" maxItems:"100000" nullable:"false" doc:"Resources to create or replace."`
	Delete    []ResourceName    `json:"delete,omitempty" maxItems:"100000" nullable:"false" doc:"Resources to delete, if they exist."`
	Prune     bool              `json:"prune,omitempty" doc:"Also delete the other resources of the kinds in documents."`
	Team      string            `json:"team,omitempty" maxLength:"63" doc:"Refuse names outside this team, and prune its names in all kinds."`
	Yes       bool              `json:"yes,omitempty" doc:"Let prune destroy tokens, accounts and secrets. It is needed once a Team exists."`
	ChangeTerms
}

// ChangeTerms holds the options that a change and a rollback share.
type ChangeTerms struct {
	Message string `json:"message,omitempty" maxLength:"1024" doc:"The reason for the change, for the history and the audit log."`
	Strict  bool   `json:"strict,omitempty" doc:"Refuse the change if it causes any warning. A dry run returns the warnings instead."`
	// KeepAccounts names upstreams with a new url or caCert, and identity providers with a new issuer. The caller must be an owner, and
	// vouches that each is the same server as before.
	KeepAccounts []ResourceName `json:"keepAccounts,omitempty" maxItems:"1000" nullable:"false" doc:"Resources that have moved."`
}

// ChangeAnswer is the result of a change, or its predicted result in a dry run.
type ChangeAnswer struct {
	// Revision is the id of the new revision. It is empty in a dry run, and if nothing has changed.
	Revision string `json:"revision,omitempty"`
	// Items has one result for each document, in the order of the request, followed by one for each deletion.
	Items []ChangedResource `json:"items" nullable:"false"`
	// Warnings are about resources that are not part of the change, such as a redaction that a deletion leaves without an upstream.
	Warnings []string `json:"warnings,omitempty" nullable:"false"`
	// Notes repeats the Warnings that a strict change may have: those that only inform, and those about the resources of another team.
	Notes []string `json:"notes,omitempty" nullable:"false"`
	// Calls lists the last day's audited calls that would be decided differently, and Unexamined says what that list does not cover. Both are
	// set only for preview=true.
	Calls      []CallChange `json:"calls,omitempty" nullable:"false"`
	Unexamined []string     `json:"unexamined,omitempty" nullable:"false"`
	// NotAtomic is never set: every change is atomic.
	NotAtomic bool `json:"notAtomic,omitempty"`
}

// AllWarnings returns every warning about the change that is not a note, each with the name of its resource.
func (c *ChangeAnswer) AllWarnings() []string { return c.warnings(false) }

// WarningsAndNotes returns AllWarnings, followed by the notes in the same form.
func (c *ChangeAnswer) WarningsAndNotes() []string {
	return append(c.warnings(false), c.warnings(true)...)
}

func (c *ChangeAnswer) warnings(areNotes bool) (all []string) {
	for _, item := range c.Items {
		for _, warning := range item.Warnings {
			if slices.Contains(item.Notes, warning) == areNotes {
				all = append(all, item.String()+": "+warning)
			}
		}
	}
	for _, warning := range c.Warnings {
		if slices.Contains(c.Notes, warning) == areNotes {
			all = append(all, warning)
		}
	}
	return all
}

// ChangedResource is what a change does to one resource.
type ChangedResource struct {
	ResourceName
	Outcome       Outcome `json:"outcome" enum:"created,changed,unchanged,deleted"`
	SecretChanged bool    `json:"secretChanged,omitempty"`
	// Before and After hold the resource without secrets, timestamps and status. They are set in dry runs and in the history.
	Before json.RawMessage `json:"before,omitempty"`
	After  json.RawMessage `json:"after,omitempty"`
	// Destroys has one text for each of the Losses, such as tokens and connected accounts. Nodes up to 0.4.0 send only Destroys.
	Destroys []string `json:"destroys,omitempty" nullable:"false" doc:"The losses as texts."`
	Losses   Losses   `json:"losses,omitempty" nullable:"false" doc:"What the change destroys or sets aside."`
	// Accounts is not set in the history.
	Accounts AccountChanges `json:"accounts,omitzero" required:"false"`
	// NotRestored lists what a rollback cannot bring back.
	NotRestored []string `json:"notRestored,omitempty" nullable:"false"`
	Warnings    []string `json:"warnings,omitempty" nullable:"false"`
	// Notes repeats the warnings that only inform, for example that a check was not possible. A strict change may have them.
	Notes []string `json:"notes,omitempty" nullable:"false"`
	// Forbidden is set in a dry run if the caller's role may not change the resource.
	Forbidden string `json:"forbidden,omitempty"`
}

// ChangeMode holds the query parameters of a change and of a rollback.
type ChangeMode struct {
	DryRun  bool `query:"dryRun" doc:"Report the result without changing anything."`
	Preview bool `query:"preview" doc:"With dryRun: list audited calls that would be decided differently."`
}

func (a *api) registerChanges(routes table) {
	type changeInput struct {
		ChangeMode
		Body ChangeRequest
	}
	op := operation(everyone.andTeams(), http.MethodPost, PathChanges, "change",
		"Create, replace and delete many resources atomically, authorizing each one.")
	op.MaxBodyBytes, op.BodyReadTimeout = MaxChangeBytes, 2*time.Minute
	handle(routes, op, func(ctx context.Context, in *changeInput) (*ChangeAnswer, error) {
		own := caller(ctx).team
		in.Body.Team = cmp.Or(in.Body.Team, own)
		if own != "" && own != in.Body.Team {
			return nil, huma.Error403Forbidden(fmt.Sprintf("this token belongs to team %s: use a token of team %s", own, in.Body.Team))
		}
		list := func(v raftfsm.View) ([]*edit, error) { return a.editsOf(v, &in.Body) }
		return a.answerChange(ctx, change{ChangeMode: in.ChangeMode, ChangeTerms: in.Body.ChangeTerms, list: list})
	})
}

// editsOf lists the unplanned edits that a request asks for in the state v.
func (a *api) editsOf(v raftfsm.View, in *ChangeRequest) (edits []*edit, err error) {
	scope, err := scopeOf(v, in.Team)
	if err != nil {
		return nil, err
	}
	named, kinds := map[ResourceName]bool{}, map[manifest.Kind]bool{}
	var problems manifest.Problems
	add := func(pointer string, name ResourceName, document []byte) {
		if named[name] {
			problems = append(problems, manifest.Problem{Pointer: pointer, Message: name.String() + " appears twice in the change"})
		}
		named[name] = true
		edits = append(edits, &edit{
			ChangedResource: ChangedResource{ResourceName: name}, pointer: pointer, document: document,
			coversKind: in.Prune && document != nil, isUnconfirmed: pointer == prunePointer && scope.hasTeams && !in.Yes,
			isFinal: document == nil && pointer != prunePointer, team: scope.team,
			isPostponed: pointer == prunePointer && scope.team == nil && manifest.Owner(v, name.Kind, name.Name) != nil,
		})
	}
	for i, text := range in.Documents {
		var head manifest.Envelope
		_ = json.Unmarshal(text, &head) // a malformed document is reported when it is planned
		kinds[head.Kind] = true
		if head.Kind == manifest.KindTeam {
			scope.addTeam(text)
		}
		add(fmt.Sprint("/documents/", i), ResourceName{Kind: head.Kind, Name: head.Metadata.Name}, text)
	}
	for i, name := range in.Delete {
		add(fmt.Sprint("/delete/", i), name, nil)
	}
	scope.addRemainingTeams(v, named, in.Prune && kinds[manifest.KindTeam])
	for _, k := range slices.Backward(manifest.Kinds()) {
		if !in.Prune || !kinds[k] && scope.team == nil {
			continue
		}
		for _, name := range a.kinds[k].names(v) {
			if stored := (ResourceName{Kind: k, Name: name}); !named[stored] && scope.prunes(stored, kinds[k]) {
				add(prunePointer, stored, nil)
			}
		}
	}
	if len(problems) > 0 {
		return nil, problems
	}
	return edits, scope.refuseForeign(edits)
}

// change is a request to write resources, in the form that all routes share.
type change struct {
	ChangeMode
	ChangeTerms
	undoes string // the id of the revision that the change rolls back, if any
	// list returns new, unplanned edits for each attempt.
	list func(raftfsm.View) ([]*edit, error)
}

// maxAttempts limits how often a write is retried after a conflicting write.
const maxAttempts = 8

// runChange plans a change and commits it as one revision. After a conflicting write it starts again.
//
// Every route that writes or deletes a resource calls it, and only translates the request and the answer. So no route can have refusals,
// losses or warnings of its own.
func (a *api) runChange(ctx context.Context, c change) (*changePlan, error) {
	revision := a.newRevision(ctx, c.Message, c.undoes)
	for attempt := 1; ; attempt++ {
		view := a.Store.Read()
		// A retried request must not be planned again, because its conditions no longer hold if its first attempt has succeeded.
		if first, ok := view.Repeated(cluster.RequestOf(ctx, (*raftfsm.CommitChange)(nil))); ok && first.Err == nil && !c.DryRun {
			return c.recall(view, first.Index)
		}
		p, err := a.planChange(ctx, view, c)
		if err != nil || c.DryRun {
			return p, err
		}
		if c.Strict {
			if warnings := p.answer(ctx).AllWarnings(); len(warnings) > 0 {
				return nil, errStrict(warnings)
			}
		}
		if err := checkConfirmed(p.steps); err != nil || len(p.steps) == 0 {
			return p, err
		}
		result, err := a.commitRevision(ctx, revision, p.steps, p.preconditions())
		switch {
		case errors.Is(err, raftfsm.ErrConflict) && attempt < maxAttempts:
			continue
		case err == nil && result.Repeated:
			return c.recall(a.Store.Read(), result.Index)
		}
		p.revision, p.index = revision.ID, result.Index
		return p, err
	}
}

// answerChange runs a change and describes it.
func (a *api) answerChange(ctx context.Context, c change) (*ChangeAnswer, error) {
	p, err := a.runChange(ctx, c)
	if err != nil {
		return nil, err
	}
	answer := p.answer(ctx)
	if c.DryRun && c.Preview {
		answer.Calls, answer.Unexamined, err = a.previewChange(ctx, p)
	}
	return answer, err
}

// recall rebuilds the plan of a retried request from the history. Its first attempt was committed at index, but the response was lost.
func (c change) recall(v raftfsm.View, index uint64) (p *changePlan, err error) {
	p = &changePlan{before: v, draft: v.Draft(), index: index, isRepeat: true}
	if c.undoes == "" { // a revision that has been undone cannot be listed again
		p.edits, err = c.list(v)
	}
	requested := map[ResourceName]*edit{}
	for _, e := range p.edits {
		e.Outcome = Unchanged
		requested[e.ResourceName] = e
	}
	for r := range v.Revisions() {
		if r.Index != index {
			continue
		}
		p.revision = r.ID
		for done := range v.Edits(r.ID) {
			item := changedResourceOf(done, false)
			if e, ok := requested[item.ResourceName]; ok {
				e.ChangedResource = item
			} else {
				p.edits = append(p.edits, &edit{ChangedResource: item})
			}
		}
	}
	return p, err
}

func errStrict(warnings []string) error {
	details := make([]error, len(warnings))
	for i, warning := range warnings {
		details[i] = &huma.ErrorDetail{Message: warning}
	}
	return huma.Error422UnprocessableEntity(MessageStrict, details...)
}

// MessageStrict is the error for a strict change that causes warnings.
const MessageStrict = "nothing was changed, because --strict allows no warnings"
