package credential

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/lru"
	"github.com/sallyport-gateway/sallyport/internal/task"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const (
	// Anyone can cause a sign-in error, so each resource's last error is written at most once per lastErrorInterval.
	lastErrorInterval = 10 * time.Second
	// lastErrorRepeat is how long to wait before writing an unchanged message again.
	lastErrorRepeat   = 5 * time.Minute
	lastErrorTimeout  = 10 * time.Second
	maxLastErrorBytes = 1500
)

// LastErrors records the latest OAuth error of each upstream and identity provider in the replicated state, where `describe` shows it.
// Its methods do not block. The leader accepts these records only from voters.
type LastErrors struct {
	store  Store
	leader Leader
	log    *slog.Logger
	// Last error written for each resource; the key is the command without its Error field.
	recent lru.Cache[raftfsm.PutLastError, *raftfsm.LastError]
}

func newLastErrors(store Store, leader Leader, log *slog.Logger) *LastErrors {
	return &LastErrors{
		store, leader, log,
		lru.New[raftfsm.PutLastError, *raftfsm.LastError](lru.Limits{Entries: 1024, TTL: lastErrorInterval}),
	}
}

// ProviderFailed records an error from one of an identity provider's endpoints.
func (l *LastErrors) ProviderFailed(p *raftfsm.IdentityProvider, err error) {
	l.record(raftfsm.PutLastError{Provider: p.Name, Index: p.ModifyIndex}, p.LastError, err)
}

func (l *LastErrors) upstreamFailed(u *raftfsm.Upstream, err error) {
	l.record(raftfsm.PutLastError{Upstream: u.Name, Index: u.ModifyIndex}, u.LastError, err)
}

// connectFailed records the error that a user met while connecting an account, if it came from the authorization server. A plain
// access_denied is the user's choice, but one with a description often names a rule of the server.
func (l *LastErrors) connectFailed(upstream string, err error) {
	var rejected *authorizationError
	explained := errors.As(err, &rejected) && rejected.reason.Description != ""
	if u, ok := l.store.Read().Upstream(upstream); ok && (explained || errors.Is(err, ErrServer) || errors.Is(err, ErrCode)) {
		l.upstreamFailed(u, err)
	}
}

func (l *LastErrors) record(command raftfsm.PutLastError, stored *raftfsm.LastError, err error) {
	message := strings.ReplaceAll(err.Error(), "\n", "; ")
	next := &raftfsm.LastError{Time: time.Now().UnixMilli(), Message: strings.ToValidUTF8(message[:min(len(message), maxLastErrorBytes)], "")}
	unchanged := stored != nil && stored.Message == next.Message && time.Since(time.UnixMilli(stored.Time)) < lastErrorRepeat
	if unchanged || errors.Is(err, context.Canceled) || l.recent.GetOrPut(command, func() *raftfsm.LastError { return next }) != next {
		return
	}
	command.Error = *next
	task.Go(func() {
		ctx, cancel := context.WithTimeout(context.Background(), lastErrorTimeout)
		defer cancel()
		if err := l.leader.Deliver(ctx, &command); err != nil {
			l.log.Debug("cannot record the last OAuth error", "upstream", command.Upstream, "provider", command.Provider, "error", err)
		}
	})
}
