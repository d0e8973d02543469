package approval

import (
	"context"
	"slices"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/health"
	"github.com/sallyport-gateway/sallyport/internal/retry"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// voidInterval is how often open requests are examined while the state does not change, since an approver's groups can expire.
const voidInterval = time.Second

// KeepVoid stores that a request is void as soon as it is, until ctx ends. The request would otherwise revive when its approver regains a
// role. Only the leader runs it.
func (s *Service) KeepVoid(ctx context.Context) {
	for ctx.Err() == nil {
		view := s.cfg.Store.Read()
		began := time.Now()
		void := []string(nil)
		changed := view.WatchApprovals()
		for a := range view.LiveApprovals() {
			if hasLapsed(a, began) {
				continue
			}
			if changed = view.WatchAll(); isVoid(view, a, began) {
				void = append(void, a.ID)
			}
		}
		rest := 10 * time.Since(began) // a stream of writes must not keep a core busy here
		var err error
		for _, id := range void {
			if err = s.change(ctx, id, nil, markVoid); err != nil {
				rest = voidInterval
				break
			}
		}
		health.ReportJob(ctx, err)
		_ = retry.Sleep(ctx, rest)
		wait, cancel := context.WithTimeout(ctx, retry.UntilBeat(voidInterval))
		_ = changed.Wait(wait)
		cancel()
	}
}

// markVoid does not examine the request again, because the cause may already have been undone.
func markVoid(_ raftfsm.View, a *raftfsm.Approval, _ time.Time) (bool, error) {
	if !a.IsLive() {
		return false, nil
	}
	a.Continuation = nil
	if a.State != raftfsm.ApprovalUsed {
		a.State = raftfsm.ApprovalVoid
	}
	return true, nil
}

// isVoid reports whether the upstream or the account has changed, or the caller, the credential or an approver has lost access
// since the request.
func isVoid(view raftfsm.View, a *raftfsm.Approval, now time.Time) bool {
	u, ok := view.Upstream(a.Upstream)
	if !ok || u.ConfigurationIndex() != a.UpstreamIndex {
		return true
	}
	isRunning := a.State == raftfsm.ApprovalUsed
	if !isRunning && view.AccountAfter(raftfsm.AccountMark{Index: a.CreateIndex}, u, a.User) != raftfsm.AccountKept {
		return true
	}
	subjects := []raftfsm.Subject{
		{Kind: raftfsm.RevokeAgent, ID: a.Agent},
		{Kind: raftfsm.SuspendAgent, ID: a.Agent},
		{Kind: raftfsm.RevokeUser, ID: a.User},
		{Kind: raftfsm.RevokeToken, ID: a.Token},
		{Kind: raftfsm.RevokeCredential, ID: a.Credential},
		{Kind: raftfsm.RevokeUpstream, ID: a.Upstream},
	}
	for _, d := range a.Decisions {
		subjects = append(subjects, raftfsm.Subject{Kind: raftfsm.RevokeUser, ID: d.User})
		if slices.ContainsFunc(d.For, func(approver string) bool { return !qualifies(view, a, d.User, approver, now) }) {
			return true
		}
	}
	if slices.ContainsFunc(subjects, func(s raftfsm.Subject) bool { return s.ID != "" && view.Revoked(s.Kind, s.ID, a.CreateIndex) }) {
		return true
	}
	for r := range view.RevocationsAfter(a.CreateIndex) { // only these records show a deleted agent, or a stop that has been lifted
		if !r.Superseded && (r.Kind == raftfsm.RevokeEverything || slices.Contains(subjects, raftfsm.Subject{Kind: r.Kind, ID: r.Subject})) {
			return true
		}
	}
	return false
}
