package upstream

import (
	"context"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/lru"
	"github.com/sallyport-gateway/sallyport/internal/task"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// rejectionRepeat is how often a continuing rejection is recorded again, to keep it within rejectionLifetime.
const rejectionRepeat = time.Hour

// userRejections records in the replicated state whether upstreams reject users' own credentials, so that operators see it.
type userRejections struct {
	m *Manager
	// sent holds the commands of the last few seconds, which concurrent calls must not send again.
	sent lru.Cache[raftfsm.NoteFailures, *raftfsm.NoteFailures]
}

func newUserRejections(m *Manager) userRejections {
	return userRejections{m, lru.New[raftfsm.NoteFailures, *raftfsm.NoteFailures](lru.Limits{Entries: 4096, TTL: reportRetryDelay})}
}

// note records that an upstream has rejected or accepted a user's credential, unless that is known. It does not block.
func (r userRejections) note(u *raftfsm.Upstream, user string, rejected bool) {
	if !u.PerUser() || user == "" {
		return
	}
	view := r.m.store.Read()
	now := r.m.now()
	c, ok := r.m.recent.Find(view, raftfsm.CredentialID(u.Name, raftfsm.UserSubject(user)), raftfsm.View.Credential)
	if !ok {
		return
	}
	hasNothingToClear := !rejected && c.RejectTime == 0
	isAlreadyRecorded := rejected && now.Sub(time.UnixMilli(c.RejectTime)) < rejectionRepeat
	if hasNothingToClear || isAlreadyRecorded {
		return
	}
	key := raftfsm.NoteFailures{Upstream: u.Name, User: user, Generation: c.Generation}
	if rejected {
		key.Failures, key.Reason = 1, raftfsm.FailureRejected
	}
	command := new(key)
	command.Time = now.UnixMilli()
	if r.sent.GetOrPut(key, func() *raftfsm.NoteFailures { return command }) != command {
		return
	}
	task.Go(func() {
		ctx, cancel := context.WithTimeout(r.m.lifetime, reportTimeout)
		defer cancel()
		if err := r.m.leader.Deliver(ctx, command); err != nil {
			r.m.log.Debug("cannot report the status of a user's credential to the leader", "upstream", u.Name, "error", err)
		}
	})
}
