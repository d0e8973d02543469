package resources

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/danielgtaylor/huma/v2"

	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/internal/task"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/route"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const (
	// stagedTTL is how long the parts of a large change wait for their commit.
	stagedTTL = 10 * time.Minute
	// auditConcurrency is how many audit records of one change are appended at once, so that they share writes to the disk.
	auditConcurrency = 256
	// stepOverhead is an upper bound for the encoding of a raftfsm.Step around its command, and of a precondition around its name.
	stepOverhead = 32
)

func (a *API) newRevision(ctx context.Context, message, undoes string) raftfsm.Revision {
	who := route.Caller(ctx)
	id := "rev-" + strings.ToLower(rand.Text()[:8])
	return raftfsm.Revision{ID: id, Author: who.By(), Token: who.TokenID, Message: message, Undoes: undoes, ByWorkload: who.Workload != nil}
}

// action describes the edit for the audit log.
func (e *edit) action(r raftfsm.Revision) route.Action {
	c := route.Action{Method: "put", Kind: strings.ToLower(string(e.Kind)), Name: e.Name, Reason: r.Message, Revision: r.ID}
	switch e.Outcome {
	case wire.Deleted:
		c.Method = "delete"
	case wire.Unchanged:
		c.Method = "adopt"
		c.Revision = "" // the history does not list adoptions
	}
	return c
}

// commitRevision stages the steps if they exceed one log entry, audits each of them, and commits them together.
func (a *API) commitRevision(ctx context.Context, r raftfsm.Revision, p *changePlan) (result raftfsm.Result, err error) {
	steps := p.steps
	audited := slices.Concat(steps, p.adopted)
	parts, err := p.splitIntoParts()
	if err != nil {
		return result, err
	}
	command := &raftfsm.CommitChange{Revision: r, Part: parts[0]}
	if len(parts) > 1 {
		command.Part = raftfsm.Part{}
		command.StagedParts = uint64(len(parts))
		if err := a.stage(ctx, r.ID, parts); err != nil {
			return result, err
		}
	}
	// Planning and staging take time, in which a role or label may have become protected.
	requested := slices.DeleteFunc(slices.Clone(steps), func(e *edit) bool { return e.isImplied })
	if err := eachStep(requested, func(e *edit) error { return a.protect(ctx, e.command) }); err != nil {
		return result, err
	}
	if err := eachStep(audited, func(e *edit) error { return a.AuditIntent(ctx, e.action(r)) }); err != nil {
		return result, err
	}
	if err := eachStep(steps, func(e *edit) error { return a.auditKeeping(ctx, e, r) }); err != nil {
		return result, err
	}
	command.Revision.Time = a.Now()
	if result, err = a.Store.Apply(ctx, command); err != nil {
		failed := eachStep(audited, func(e *edit) error { return a.AuditFailure(ctx, e.action(r), err) })
		if errors.Is(err, raftfsm.ErrExpired) {
			return result, huma.Error503ServiceUnavailable("nothing was changed, because the staged change expired: repeat the request")
		}
		return result, failed
	}
	first := audited[0].action(r)
	a.Log.InfoContext(ctx, "admin change", "method", first.Method, "kind", first.Kind, "name", first.Name, "by", route.Caller(ctx).Short(),
		"index", result.Index, "revision", first.Revision, "resources", len(audited))
	return result, nil
}

// auditKeeping records that an owner vouches for the new address of a resource, if the edit keeps its accounts.
func (a *API) auditKeeping(ctx context.Context, e *edit, r raftfsm.Revision) error {
	if !keepsAccounts(e.command) {
		return nil
	}
	c := e.action(r)
	c.Method = "keep-accounts"
	return a.AuditIntent(ctx, c)
}

// eachStep calls do for all steps concurrently, and returns the first error.
func eachStep(steps []*edit, do func(*edit) error) error {
	var running task.ErrGroup
	running.SetLimit(auditConcurrency)
	for _, e := range steps {
		running.Go(func() error { return do(e) })
	}
	return running.Wait()
}

func (a *API) stage(ctx context.Context, revision string, parts []raftfsm.Part) error {
	// A retry of the request has another revision id, so its parts must not count as duplicates of these.
	ctx = cluster.WithRequest(ctx, rand.Text())
	for i, part := range parts {
		staged := raftfsm.StagedPart{Revision: revision, Number: uint64(i), ExpireTime: a.Clock().Add(stagedTTL).UnixMilli(), Part: part}
		_, err := a.Store.Apply(ctx, &raftfsm.StageChange{Time: a.Now(), Staged: staged})
		if errors.Is(err, cluster.ErrUnknownOutcome) { // a staged part has no effect, so the next leader can safely start again
			err = cmp.Or(ctx.Err(), cluster.ErrNotLeader)
		}
		if err != nil {
			return fmt.Errorf("stage part %d of %d of the change: %w", i+1, len(parts), err)
		}
		a.Log.InfoContext(ctx, "staged a part of a change", "revision", revision, "part", i+1, "parts", len(parts))
	}
	return nil
}

// splitIntoParts encodes the steps, their history, the preconditions and the adoptions in at least one part.
func (p *changePlan) splitIntoParts() ([]raftfsm.Part, error) {
	parts := make([]raftfsm.Part, 1)
	filled := 0
	partFor := func(size int) *raftfsm.Part {
		if filled > 0 && filled+size > raftfsm.MaxPartBytes {
			parts = append(parts, raftfsm.Part{})
			filled = 0
		}
		filled += size
		return &parts[len(parts)-1]
	}
	for _, precondition := range p.preconditions() {
		part := partFor(len(precondition.Name) + stepOverhead)
		part.Preconditions = append(part.Preconditions, precondition)
	}
	for _, adoption := range p.adoptions() {
		part := partFor(len(adoption.Name) + stepOverhead)
		part.Adopted = append(part.Adopted, adoption)
	}
	recordsOrigins := p.before.Has(raftfsm.FeatureRestrictionsByHand)
	for _, e := range p.steps {
		command, err := raftfsm.Encode(e.command, raftfsm.RequestID{})
		if err != nil {
			return nil, err
		}
		part := partFor(len(command) + stepOverhead)
		part.Steps = append(part.Steps, raftfsm.Step{Command: command, Version: e.version, KeepsMark: e.isImplied && recordsOrigins})
		record := raftfsm.Edit{
			Kind: string(e.Kind), Name: e.Name, Outcome: string(e.Outcome), Before: e.Before, After: e.After, SecretChanged: e.SecretChanged,
			Destroyed: e.Losses.Texts(), Revoked: e.revoked,
		}
		if recordsOrigins {
			record.Implied = e.isImplied
			record.LeavesFiles = p.isByHand && e.version != 0 && !isByHand(p.before, e.ResourceName)
		}
		if record.Size() > raftfsm.MaxPartBytes {
			record.Before, record.After = nil, nil
		}
		part = partFor(record.Size())
		part.Edits = append(part.Edits, record)
	}
	return parts, nil
}
