package route

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/danielgtaylor/huma/v2"

	"github.com/sallyport-gateway/sallyport/api/auditrecord"
	"github.com/sallyport-gateway/sallyport/node/audit"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// Action describes an admin write for the audit log.
type Action struct {
	Method   string // such as put, delete, issue or revoke
	Kind     string // the type of the changed object
	Name     string // the name of the changed object
	Agent    string // the affected agent, if any
	User     string // the affected user, if any
	Reason   string
	Revision string // the id of the revision that the change is part of, if any
	Approval string // the id of the affected request for approval, if any
}

// isRepair reports whether the change must work on a full disk, because it ends access or saves the state. Deleting a policy or a
// redaction may widen access, so that is no repair.
func (c Action) isRepair() bool {
	if c.Method == "delete" {
		return slices.Contains([]string{"agent", "upstream", "identityprovider", "join-token"}, c.Kind)
	}
	return slices.Contains([]string{"revoke", "remove", "bar", "save"}, c.Method)
}

// auditRecord builds the audit record of a change. failed is the change's error, or nil for the record that is written before the change.
func (s *Server) auditRecord(ctx context.Context, c Action, failed error) audit.Record {
	r := Caller(ctx).AuditRecord()
	r.ID, r.Kind, r.Decision = NewID("ad"), auditrecord.KindAdmin, auditrecord.Allowed
	r.Change, r.Subject, r.Reason = c.Method, c.Kind+"/"+c.Name, c.Reason
	r.Agent, r.User = c.Agent, cmp.Or(c.User, r.User)
	r.Approval, r.Revision = c.Approval, c.Revision
	if failed != nil {
		r.Status = "error"
		r.Error = failed.Error()
	}
	return r
}

// Commit checks that the caller may make a change, audits it, and then applies the command. If the audit record cannot be written, the
// change is refused. If the command fails, a second record holds the error, which is also returned.
func (s *Server) Commit(ctx context.Context, c Action, command raftfsm.Command) (index uint64, err error) {
	if err := s.Protect(ctx, command); err != nil {
		return 0, err
	}
	if err := s.AuditIntent(ctx, c); err != nil {
		return 0, err
	}
	return s.apply(ctx, c, command)
}

// ErrIssuedBefore answers the retry of a request that has issued a token.
func ErrIssuedBefore() error {
	return huma.Error409Conflict(
		"a request with this id has already issued a token, which cannot be shown again: revoke it and use another request id",
	)
}

func errUnrecorded() error {
	return huma.Error503ServiceUnavailable(
		"the change was refused because the audit log cannot be written: check the node's disk and log, then repeat the request",
	)
}

func (s *Server) apply(ctx context.Context, c Action, command raftfsm.Command) (uint64, error) {
	result, err := s.Store.Apply(ctx, command)
	if err == nil && result.Repeated && (c.Method == "issue" || c.Method == "rotate") {
		return 0, ErrIssuedBefore()
	}
	if err == nil {
		s.Log.InfoContext(
			ctx, "admin change", "method", c.Method, "kind", c.Kind, "name", c.Name, "by", Caller(ctx).Short(), "index", result.Index,
		)
		return result.Index, nil
	}
	return 0, s.AuditFailure(ctx, c, err)
}

// AuditAndRun audits a change that is not a single Raft command, and then runs do.
func (s *Server) AuditAndRun(ctx context.Context, c Action, do func() error) error {
	if err := s.AuditIntent(ctx, c); err != nil {
		return err
	}
	if err := do(); err != nil {
		return s.AuditFailure(ctx, c, err)
	}
	s.Log.InfoContext(ctx, "admin change", "method", c.Method, "kind", c.Kind, "name", c.Name, "by", Caller(ctx).Short())
	return nil
}

// AuditIntent writes the audit record that must precede a change. If it returns an error, the change must not be made.
func (s *Server) AuditIntent(ctx context.Context, c Action) error {
	if err := s.writeRecord(ctx, c, nil); err != nil {
		s.Log.ErrorContext(ctx, "admin change refused: cannot audit it", "method", c.Method, "kind", c.Kind, "name", c.Name, "error", err)
		return errUnrecorded()
	}
	return nil
}

// writeRecord writes the record of a change; failed is as for auditRecord. The record of a repair may wait until the log can be written.
func (s *Server) writeRecord(ctx context.Context, c Action, failed error) error {
	if !c.isRepair() {
		return s.Audit.Append(ctx, s.auditRecord(ctx, c, failed))
	}
	if err := s.Audit.AppendOrHold(ctx, s.auditRecord(ctx, c, failed)); !errors.Is(err, audit.ErrHeld) {
		return err
	}
	return nil
}

// AuditFailure records that a change failed, and returns the failure prefixed with the change's description.
func (s *Server) AuditFailure(ctx context.Context, c Action, failed error) error {
	if err := s.writeRecord(context.WithoutCancel(ctx), c, failed); err != nil {
		s.Log.WarnContext(ctx, "cannot audit a failed admin change", "method", c.Method, "kind", c.Kind, "name", c.Name, "error", err)
	}
	return fmt.Errorf("%s %s: %w", c.Method, strings.TrimSpace(c.Kind+" "+c.Name), failed)
}

// NewID returns an identifier with 80 random bits.
func NewID(prefix string) string {
	return prefix + "-" + strings.ToLower(rand.Text()[:16])
}

// MaxAttempts limits how often a write is retried after a conflicting write.
const MaxAttempts = 8
