package credential

import (
	"context"
	"errors"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/lru"
	"github.com/sallyport-gateway/sallyport/internal/task"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// rejectionRepeat is how often a continuing rejection is recorded again, to keep it within rejectionLifetime.
const rejectionRepeat = time.Hour

// rejectionWait bounds how long a request waits for the record of its rejection, which needs a leader.
const rejectionWait = 3 * time.Second

// ErrRejected accompanies ErrConnect if an upstream has rejected a key or token that only its user can replace.
var ErrRejected = errors.New("the server rejects the user's credential")

// rejectedError adds ErrRejected to an error, without changing its text.
type rejectedError struct{ error }

func (e rejectedError) Unwrap() []error { return []error{e.error, ErrRejected} }

// MustBeReplaced reports whether an upstream has rejected an account or key that its user has connected, and has not accepted it since.
// Calls still use that credential, because the upstream may have erred or have refused only one tool.
func MustBeReplaced(u *raftfsm.Upstream, c *raftfsm.Credential) bool {
	return c.IsRejected() && u.Source().NeedsUserToConnect()
}

// RecordRejection records that an upstream has rejected a user's credential, unless that has been replaced meanwhile. It waits until this
// node's state shows the rejection, because the client's next request depends on it.
func (m *Manager) RecordRejection(ctx context.Context, u *raftfsm.Upstream, user string, refused Credential) {
	c, ok := m.rejections.find(u, user)
	if !ok || c.Generation != refused.Generation || m.rejections.isRecorded(c, true) {
		return
	}
	select {
	case <-m.rejections.send(u, user, c, true):
	case <-time.After(rejectionWait):
	case <-ctx.Done():
	}
}

// userRejections records in the replicated state whether upstreams reject users' own credentials, so that users and operators see it.
type userRejections struct {
	m *Manager
	// sent holds the commands of the last few seconds, which must not be sent again. Each channel is closed when its attempt has ended.
	sent lru.Cache[raftfsm.NoteFailures, chan struct{}]
}

func newUserRejections(m *Manager) userRejections {
	return userRejections{m, lru.New[raftfsm.NoteFailures, chan struct{}](lru.Limits{Entries: 4096, TTL: reportRetryDelay})}
}

// note records that an upstream has rejected or accepted a user's credential, unless that is known. It does not block.
func (r userRejections) note(u *raftfsm.Upstream, user string, rejected bool) {
	if c, ok := r.find(u, user); ok && !r.isRecorded(c, rejected) {
		r.send(u, user, c, rejected)
	}
}

func (r userRejections) find(u *raftfsm.Upstream, user string) (*raftfsm.Credential, bool) {
	if !u.PerUser() || user == "" {
		return nil, false
	}
	return r.m.recent.Find(r.m.store.Read(), raftfsm.CredentialID(u.Name, raftfsm.UserSubject(user)), raftfsm.View.Credential)
}

func (r userRejections) isRecorded(c *raftfsm.Credential, rejected bool) bool {
	if rejected {
		return r.m.now().Sub(time.UnixMilli(c.RejectTime)) < rejectionRepeat
	}
	return c.RejectTime == 0
}

// send writes a rejection or an acceptance in the background. A credential that is rejected and accepted by turns stays rejected for the
// rest of reportRetryDelay, which bounds the writes that one user can cause.
func (r userRejections) send(u *raftfsm.Upstream, user string, c *raftfsm.Credential, rejected bool) <-chan struct{} {
	acceptance := raftfsm.NoteFailures{Upstream: u.Name, User: user, Generation: c.Generation}
	rejection := acceptance
	rejection.Failures, rejection.Reason = 1, raftfsm.FailureRejected
	command := acceptance
	if rejected {
		command = rejection
	}
	done := make(chan struct{})
	if earlier := r.sent.GetOrPut(command, func() chan struct{} { return done }); earlier != done {
		return earlier
	}
	if !rejected {
		r.sent.Delete(rejection)
	}
	command.Time = r.m.now().UnixMilli()
	task.Go(func() {
		defer close(done)
		ctx, cancel := context.WithTimeout(r.m.lifetime, reportTimeout)
		defer cancel()
		err := r.m.leader.Deliver(ctx, &command)
		if err == nil && rejected {
			err = r.m.leader.CatchUp(ctx)
		}
		if err != nil {
			r.m.log.Debug("cannot report the status of a user's credential to the leader", "upstream", u.Name, "error", err)
		}
	})
	return done
}
