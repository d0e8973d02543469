package approval

import (
	"context"
	"crypto/rand"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/sallyport-gateway/sallyport/api/auditrecord"
	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/node/audit"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

type decision struct {
	ID      string `json:"id"`
	User    string `json:"user"`
	Approve bool   `json:"approve"`
	Reason  string `json:"reason"`
}

// Decide records that a user approves or denies a request, and audits it. It works only on a voter, which must have checked that the user
// has signed in recently.
func (s *Service) Decide(ctx context.Context, id, user string, approve bool, reason string) error {
	if len(reason) > MaxReason {
		return ErrLongReason
	}
	_, err := s.decide(ctx, decision{id, user, approve, strings.ToValidUTF8(reason, "\uFFFD")})
	return err
}

func (s *Service) record(ctx context.Context, from cluster.Peer, d decision) (none struct{}, err error) {
	record := audit.Record{Change: "deny", By: d.User, Reason: d.Reason}
	if d.Approve {
		record.Change = "approve"
	}
	return none, s.changeAudited(ctx, from, d.ID, record, func(view raftfsm.View, a *raftfsm.Approval, now time.Time) (bool, error) {
		isRepeat := func(e raftfsm.ApprovalDecision) bool { return e.User == d.User && len(e.For) > 0 == d.Approve }
		made := raftfsm.ApprovalDecision{User: d.User, Time: now.UnixMilli(), For: awaitedFrom(view, a, d.User, now), Reason: d.Reason}
		switch isPending := StatusOf(view, a, now) == Pending; {
		case (!isPending || len(made.For) == 0) && slices.ContainsFunc(a.Decisions, isRepeat):
			return false, nil
		case !isPending:
			return false, ErrNotOpen
		case len(made.For) == 0:
			return false, ErrNotApprover
		}
		if !d.Approve {
			made.For = nil
			a.State = raftfsm.ApprovalDenied
			a.ExpireTime = now.Add(denialLasts).UnixMilli()
		}
		a.Decisions = append(slices.Clip(a.Decisions), made)
		if len(Awaited(a)) == 0 {
			a.State = raftfsm.ApprovalApproved
			a.ExpireTime = now.Add(useWithin).UnixMilli()
		}
		return true, nil
	})
}

// Withdrawal returns the version of a request that has been withdrawn, or ErrNotOpen unless it is pending or approved.
func Withdrawal(view raftfsm.View, a raftfsm.Approval, now time.Time) (raftfsm.Approval, error) {
	if !StatusOf(view, &a, now).IsOpen() {
		return a, ErrNotOpen
	}
	a.State = raftfsm.ApprovalWithdrawn
	a.ExpireTime = now.UnixMilli()
	return a, nil
}

type withdrawal struct {
	ID   string `json:"id"`
	User string `json:"user"`
}

// Withdraw ends a request on behalf of its own user, and audits that. It works only on a voter, at which the user must have signed in.
func (s *Service) Withdraw(ctx context.Context, id, user string) error {
	_, err := s.withdraw(ctx, withdrawal{id, user})
	return err
}

func (s *Service) end(ctx context.Context, from cluster.Peer, w withdrawal) (none struct{}, err error) {
	record := audit.Record{Change: "withdraw", By: w.User}
	return none, s.changeAudited(ctx, from, w.ID, record, func(view raftfsm.View, a *raftfsm.Approval, now time.Time) (_ bool, err error) {
		switch {
		case a.User != w.User:
			return false, ErrNotApprover
		case a.State == raftfsm.ApprovalWithdrawn:
			return false, nil
		}
		*a, err = Withdrawal(view, *a, now)
		return err == nil, err
	})
}

// changeAudited is change for what a person does. It writes the audit record before the commit, so that no decision counts without one.
func (s *Service) changeAudited(ctx context.Context, from cluster.Peer, id string, record audit.Record, edit editor) error {
	if !from.IsVoter() {
		return fmt.Errorf("%w: only voters take decisions", ErrNotApprover)
	}
	if err := s.deciding.Acquire(ctx, 1); err != nil {
		return err
	}
	defer s.deciding.Release(1)
	// The edit is tried on a copy first, because calls wait for s.writing, and must not wait for the record to reach the disk.
	view := s.cfg.Store.Read()
	a, ok := view.Approval(id)
	if !ok {
		return ErrNotOpen
	}
	if isChanged, err := edit(view, new(*a), time.Now()); !isChanged {
		return err
	}
	record.ID = rand.Text()
	record.Kind = auditrecord.KindApproval
	record.Approval = a.ID
	record.Agent = a.Agent
	record.User = a.User
	record.Workload = a.Workload
	record.Upstream = a.Upstream
	record.Item = a.Tool
	if err := s.cfg.Audit(ctx, record); err != nil {
		return fmt.Errorf("%w: %w", ErrNotAudited, err)
	}
	err := s.change(context.WithoutCancel(ctx), id, ErrNotOpen, edit)
	if err != nil {
		record.Status = "error"
		record.Error = "the decision may not have taken effect: " + err.Error()
		if err := s.cfg.Audit(context.WithoutCancel(ctx), record); err != nil {
			s.cfg.Logger.Error("the failure of a decision on an approval could not be recorded", "approval", id, "error", err)
		}
	}
	return err
}
