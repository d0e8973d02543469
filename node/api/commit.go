package api

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/danielgtaylor/huma/v2"

	"github.com/sallyport-gateway/sallyport/node/audit"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// action describes an admin write for the audit log.
type action struct {
	method   string // the action: put, delete, issue, rotate, revoke or refresh
	kind     string // the type of the changed object
	name     string // the name of the changed object
	agent    string // the affected agent, if any
	user     string // the affected user, if any
	reason   string
	revision string // the id of the revision that the change is part of, if any
	approval string // the id of the affected request for approval, if any
}

// isRepair reports whether the change must work on a full disk, because it ends access or saves the state. Deleting a policy or a
// redaction may widen access, so that is no repair.
func (c action) isRepair() bool {
	if c.method == "delete" {
		return slices.Contains([]string{"agent", "upstream", "identityprovider", "join-token"}, c.kind)
	}
	return slices.Contains([]string{"revoke", "remove", "bar", "save"}, c.method)
}

// auditRecord builds the audit record of a change. failed is the change's error, or nil for the record that is written before the change.
func (a *api) auditRecord(ctx context.Context, c action, failed error) audit.Record {
	r := audit.Record{
		ID: newID("ad"), Kind: audit.KindAdmin, Token: caller(ctx).tokenID, By: caller(ctx).by(), Address: caller(ctx).address, Agent: c.agent,
		User: cmp.Or(c.user, caller(ctx).user), Change: c.method, Approval: c.approval,
		Subject: c.kind + "/" + c.name, Decision: audit.Allowed, Reason: c.reason, Revision: c.revision,
	}
	if failed != nil {
		r.Status, r.Error = "error", failed.Error()
	}
	return r
}

// commit checks that the caller may make a change, audits it, and then applies the command. If the audit record cannot be written, the
// change is refused. If the command fails, a second record holds the error, which is also returned.
func (a *api) commit(ctx context.Context, c action, command raftfsm.Command) (index uint64, err error) {
	if err := a.protect(ctx, command); err != nil {
		return 0, err
	}
	if err := a.auditIntent(ctx, c); err != nil {
		return 0, err
	}
	return a.apply(ctx, c, command)
}

func errIssuedBefore() error {
	return huma.Error409Conflict(
		"a request with this id has already issued a token, which cannot be shown again: revoke it and use another request id",
	)
}

func errUnrecorded() error {
	return huma.Error503ServiceUnavailable(
		"the change was refused because the audit log cannot be written: check the node's disk and log, then repeat the request",
	)
}

func (a *api) apply(ctx context.Context, c action, command raftfsm.Command) (uint64, error) {
	result, err := a.Store.Apply(ctx, command)
	if err == nil && result.Repeated && (c.method == "issue" || c.method == "rotate") {
		return 0, errIssuedBefore()
	}
	if err == nil {
		a.Log.InfoContext(
			ctx, "admin change", "method", c.method, "kind", c.kind, "name", c.name, "by", caller(ctx).short(), "index", result.Index,
		)
		return result.Index, nil
	}
	return 0, a.auditFailure(ctx, c, err)
}

// auditAndRun audits a change that is not a single Raft command, and then runs do.
func (a *api) auditAndRun(ctx context.Context, c action, do func() error) error {
	if err := a.auditIntent(ctx, c); err != nil {
		return err
	}
	if err := do(); err != nil {
		return a.auditFailure(ctx, c, err)
	}
	a.Log.InfoContext(ctx, "admin change", "method", c.method, "kind", c.kind, "name", c.name, "by", caller(ctx).short())
	return nil
}

// auditIntent writes the audit record that must precede a change. If it returns an error, the change must not be made.
func (a *api) auditIntent(ctx context.Context, c action) error {
	if err := a.audit(ctx, c, nil); err != nil {
		a.Log.ErrorContext(ctx, "admin change refused: cannot audit it", "method", c.method, "kind", c.kind, "name", c.name, "error", err)
		return errUnrecorded()
	}
	return nil
}

// audit writes the record of a change; failed is as for auditRecord. The record of a repair may wait until the log can be written.
func (a *api) audit(ctx context.Context, c action, failed error) error {
	if !c.isRepair() {
		return a.Audit.Append(ctx, a.auditRecord(ctx, c, failed))
	}
	if err := a.Audit.AppendOrHold(ctx, a.auditRecord(ctx, c, failed)); !errors.Is(err, audit.ErrHeld) {
		return err
	}
	return nil
}

// auditFailure records that a change failed, and returns the failure prefixed with the change's description.
func (a *api) auditFailure(ctx context.Context, c action, failed error) error {
	if err := a.audit(context.WithoutCancel(ctx), c, failed); err != nil {
		a.Log.WarnContext(ctx, "cannot audit a failed admin change", "method", c.method, "kind", c.kind, "name", c.name, "error", err)
	}
	return fmt.Errorf("%s %s: %w", c.method, strings.TrimSpace(c.kind+" "+c.name), failed)
}

// now returns the current time in Unix milliseconds, the form that commands carry.
func (a *api) now() int64 { return a.Clock().UnixMilli() }

// newID returns an identifier with 80 random bits.
func newID(prefix string) string {
	return prefix + "-" + strings.ToLower(rand.Text()[:16])
}
