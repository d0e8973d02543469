// Package revoker is the single entry point for revoking access. It writes the audit record, then revokes on every node.
package revoker

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"log/slog"
	"strings"
	"time"

	"github.com/sallyport-gateway/sallyport/api/auditrecord"
	"github.com/sallyport-gateway/sallyport/cluster/revocation"
	"github.com/sallyport-gateway/sallyport/internal/task"
	"github.com/sallyport-gateway/sallyport/node/audit"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// confirmGrace is added to the time for which a cut-off node may keep serving, to give the timeout for confirmations of a revocation. That
// time counts from the commit, which may itself take a while. A node that has not confirmed by then has stopped serving.
const confirmGrace = 10 * time.Second

// auditHeadStart is how long a revocation waits for its audit record before it takes effect. The subject may be an active attacker, so a
// slow disk delays only the answer.
const auditHeadStart = 20 * time.Millisecond

// Revoker audits and submits revocations.
type Revoker struct {
	Cluster interface {
		Revoke(ctx context.Context, r raftfsm.Revocation, now int64, wait bool) (revocation.Progress, error)
	}
	Audit *audit.Log
	// MaxStaleness returns the longest --max-staleness of any node.
	MaxStaleness func() time.Duration
	Logger       *slog.Logger
}

// Revoke audits and submits a revocation, and returns its progress.
func (n *Revoker) Revoke(ctx context.Context, e Request) (Ended, error) {
	r := raftfsm.Revocation{ID: "rv-" + strings.ToLower(rand.Text()[:16]), Kind: e.Kind, Subject: e.Subject, Reason: e.Reason, By: e.By}
	r.SignOut, r.AsideUntil, r.Suspends = e.SignOut, e.AsideUntil, e.Suspends
	r.IsRoutine = e.IsRoutine
	out := Ended{ID: r.ID, Recorded: true}
	e.Record.ID = "ad-" + strings.ToLower(rand.Text()[:16])
	e.Record.Kind = auditrecord.KindAdmin
	e.Record.Decision = auditrecord.Allowed
	e.Record.Subject = e.Kind.Noun() + "/" + e.Subject
	e.Record.Change = cmp.Or(e.Record.Change, "revoke")
	e.Record.Reason = e.Reason
	if e.Kind == raftfsm.RevokeUser { // the record is about the revoked user, and By names the administrator
		e.Record.User = e.Subject
	}
	var auditErr error
	audited := make(chan struct{})
	task.Go(func() {
		defer close(audited)
		auditErr = task.Run(func() error { return n.Audit.AppendOrHold(context.WithoutCancel(ctx), e.Record) })
	})
	select {
	case <-audited:
	case <-time.After(auditHeadStart):
	}
	limited, cancel := context.WithTimeout(ctx, n.MaxStaleness()+confirmGrace)
	defer cancel()
	var err error
	out.Progress, err = n.Cluster.Revoke(limited, r, time.Now().UnixMilli(), e.Wait)
	<-audited
	if auditErr != nil {
		n.Logger.Warn("cannot audit a revocation yet: revoking anyway", "kind", e.Kind, "subject", e.Subject, "by", e.By, "error", auditErr)
		out.Recorded = false
	}
	return out, err
}

// RevokeAndWait revokes access like Revoke, for callers that can react to a failure only by retrying. It returns nil only once no node
// serves the revoked subject.
func (n *Revoker) RevokeAndWait(ctx context.Context, e Request) error {
	e.Wait = true
	ended, err := n.Revoke(ctx, e)
	if err != nil {
		return fmt.Errorf("revoke %s %s: %w", e.Kind, e.Subject, err)
	}
	if ended.State == revocation.StatePending {
		return fmt.Errorf("revoke %s %s: not committed yet; enforced so far by %s", e.Kind, e.Subject, strings.Join(ended.Confirmed, ", "))
	}
	if time.Now().Before(ended.StopServing) { // the wait ended while nodes that have not confirmed may still be serving
		missing := strings.Join(ended.Missing, ", ")
		return fmt.Errorf("revoke %s %s: %s may serve it until %s", e.Kind, e.Subject, missing, ended.StopServing.Format(time.RFC3339))
	}
	return nil
}

// User revokes all access of a user at their identity provider's request. asideUntil is as in raftfsm.Revocation.
func (n *Revoker) User(ctx context.Context, user, reason string, asideUntil int64) error {
	return n.RevokeAndWait(ctx, Request{
		Kind: raftfsm.RevokeUser, Subject: user, Reason: reason, By: "identity provider", AsideUntil: asideUntil,
	})
}

// UserRoutinely is User for the user's own password change or logout. See raftfsm.Revocation.IsRoutine.
func (n *Revoker) UserRoutinely(ctx context.Context, user, reason string, asideUntil int64) error {
	return n.RevokeAndWait(ctx, Request{
		Kind: raftfsm.RevokeUser, Subject: user, Reason: reason, By: "identity provider", AsideUntil: asideUntil, IsRoutine: true,
	})
}

// Session revokes a session that has been logged out at its identity provider.
func (n *Revoker) Session(ctx context.Context, session, reason string) error {
	return n.RevokeAndWait(ctx, Request{Kind: raftfsm.RevokeSession, Subject: session, Reason: reason, By: "identity provider"})
}

// SignOut ends an admin token whose sign-in has been logged out at its identity provider.
func (n *Revoker) SignOut(ctx context.Context, token, reason string) error {
	return n.RevokeAndWait(ctx, Request{
		Kind: raftfsm.RevokeToken, Subject: token, SignOut: true, Reason: reason,
		By: "identity provider",
	})
}

// Authorization revokes a user's grant to an OAuth client.
func (n *Revoker) Authorization(ctx context.Context, id, reason string) error {
	return n.RevokeAndWait(ctx, Request{Kind: raftfsm.RevokeToken, Subject: id, Reason: reason, By: "authorization server"})
}
