package permit

import (
	"github.com/sallyport-gateway/sallyport/node/credential"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// This file applies raftfsm.View.AccountAfter to what a permit's request begins or continues.

// markOf returns the mark of a credential that was looked for at a log index. The account is newer if the request has waited for it.
func markOf(u *raftfsm.Upstream, credential credential.Credential, index uint64) raftfsm.AccountMark {
	mark := raftfsm.AccountMark{Index: max(index, credential.AccountIndex)}
	if source := u.Source(); source != raftfsm.SourceNone && source != raftfsm.SourceAssertion {
		mark.Generation = credential.Generation
	}
	return mark
}

// Mark returns the mark for a session that the permit's request opens.
func (p *Permit) Mark() raftfsm.AccountMark {
	return markOf(p.req.Upstream, p.Attempt().credential, p.use.Mark.Index)
}

// HasSameAccount reports whether the caller's account or key at the upstream is still the one that it was at the mark.
func (p *Permit) HasSameAccount(mark raftfsm.AccountMark) bool {
	return p.authority.cfg.State.Read().AccountAfter(mark, p.req.Upstream, p.use.User) == raftfsm.AccountKept
}

// streamMark returns the mark by which the request's guard judges a stream. own is the mark of the request's credential.
func (d *Authorized) streamMark(own raftfsm.AccountMark) raftfsm.AccountMark {
	if d.authority.cfg.Sealer.ResumesCall(d.req) { // running calls finish
		return raftfsm.AccountMark{}
	}
	if d.req.Session.IsAtUpstream() {
		return d.req.Session.Mark()
	}
	return own
}

// checkTasks refuses a request about a task whose account has been withdrawn. A task is a running call, so it outlasts a replacement.
func (d *Authorized) checkTasks() error {
	for _, task := range d.req.Tasks {
		change := d.authority.cfg.State.Read().AccountAfter(raftfsm.AccountMark{Index: task.Index}, d.req.Upstream, d.req.Caller.UserID())
		if task.Index != 0 && change == raftfsm.AccountWithdrawn {
			return pipeline.NoTask("its account or key was disconnected, revoked or deleted")
		}
	}
	return nil
}
