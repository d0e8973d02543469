// Package issuer verifies the JWTs of identity providers: access tokens, logout tokens and security events. It fetches and caches the
// providers' keys.
package issuer

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/go-jose/go-jose/v4"

	"github.com/sallyport-gateway/sallyport/internal/lru"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

var (
	// ErrToken means that the token is invalid and must be refused.
	ErrToken = errors.New("the token is not valid")
	// ErrTooLarge is the ErrToken of a token that was not read because of its size.
	ErrTooLarge = fmt.Errorf("%w: it is too large", ErrToken)
	// ErrUnavailable means that the token cannot be checked at the moment, because a request to the identity provider failed.
	ErrUnavailable = errors.New("the identity provider is unavailable")
)

// maxSources bounds the cache of issuers, which also holds those of deleted identity providers.
const maxSources = 512

// Config holds the dependencies of Issuers.
type Config struct {
	Logger *slog.Logger
	Now    func() time.Time // defaults to time.Now
	// Dir is the directory in which fetched keys are stored for the next start. If it is empty, they are kept only in memory.
	Dir string
	// OnError, if set, is called when a request to a provider fails. It must not block.
	OnError func(*raftfsm.IdentityProvider, error)
	Health  *Health // may be nil
}

// Issuers verifies tokens with the keys that identity providers publish. It is safe for concurrent use.
type Issuers struct {
	dir     string
	writer  keyWriter
	log     *slog.Logger
	now     func() time.Time
	onError func(*raftfsm.IdentityProvider, error)
	health  *Health

	mu      sync.Mutex // held while an issuer's key cache is looked up and replaced
	sources lru.Cache[sourceID, *source]
}

// sourceID identifies a cached issuer. A provider's issuer of events may have other keys than its issuer of tokens.
type sourceID struct{ provider, issuer string }

// New returns Issuers that start with the keys stored in c.Dir.
func New(c Config) *Issuers {
	if c.Now == nil {
		c.Now = time.Now
	}
	if c.OnError == nil {
		c.OnError = func(*raftfsm.IdentityProvider, error) {}
	}
	removeOldKeyFiles(c.Dir)
	return &Issuers{
		dir: c.Dir, log: c.Logger, now: c.Now, onError: c.OnError, health: c.Health,
		sources: lru.New[sourceID, *source](lru.Limits{Entries: maxSources}),
	}
}

// Verify checks the signature, issuer and times of an access token or ID token. The caller must check the audience. An error is ctx's
// error, or wraps ErrToken or ErrUnavailable.
func (i *Issuers) Verify(ctx context.Context, p *raftfsm.IdentityProvider, raw string) (*Token, error) {
	return i.VerifyWithin(ctx, p, raw, 0)
}

// VerifyWithin is like Verify, but accepts a token for grace after its expiry.
func (i *Issuers) VerifyWithin(ctx context.Context, p *raftfsm.IdentityProvider, raw string, grace time.Duration) (*Token, error) {
	signed, token, err := parse(raw)
	if err != nil {
		return nil, err
	}
	// Refuse logout and security event tokens by their events claim (RFC 8417 section 2.2), because older providers give them no typ header of
	// their own.
	if _, event := token.Claims["events"]; event {
		return nil, fmt.Errorf("%w: it is a security event or logout token, not an access token", ErrToken)
	}
	if token.Issuer != p.Issuer && !IsTenant(p, token.Issuer) {
		return nil, fmt.Errorf("%w: its iss claim is not the issuer of identity provider %s", ErrToken, p.Name)
	}
	if token.Expires.IsZero() {
		return nil, fmt.Errorf("%w: it has no exp claim", ErrToken)
	}
	return i.check(ctx, p, p.Issuer, signed, token, grace)
}

// VerifyEvent checks the signature, issuer and times of a security event token or logout token. Its issuer may be p.EventIssuer, and it
// needs no exp claim.
func (i *Issuers) VerifyEvent(ctx context.Context, p *raftfsm.IdentityProvider, raw string) (*Token, error) {
	signed, token, err := parse(raw)
	if err != nil {
		return nil, err
	}
	if token.Issuer == "" || (token.Issuer != p.Issuer && token.Issuer != p.EventIssuer) {
		return nil, fmt.Errorf("%w: its iss claim is neither spec.issuer nor spec.events.issuer of identity provider %s", ErrToken, p.Name)
	}
	return i.check(ctx, p, token.Issuer, signed, token, 0)
}

// check verifies a token with the keys of issuer. It checks the times first, so that an expired token never causes a key fetch.
func (i *Issuers) check(
	ctx context.Context, p *raftfsm.IdentityProvider, issuer string, signed *jose.JSONWebSignature, token *Token, grace time.Duration,
) (*Token, error) {
	if err := token.checkTimes(i.now(), grace); err != nil {
		return nil, err
	}
	s, err := i.source(p, issuer)
	if err != nil {
		return nil, err
	}
	metadata, err := s.verify(ctx, signed)
	if err != nil {
		return nil, err
	}
	token.CriticalMembers = metadata.critical
	token.WorkloadsOnly = !metadata.hasSignIn
	return token, nil
}

// source returns the key cache of an issuer. A change to the identity provider starts a new cache, which inherits the keys unless their
// origin has changed.
func (i *Issuers) source(p *raftfsm.IdentityProvider, issuer string) (*source, error) {
	id := sourceID{provider: p.Name, issuer: issuer}
	i.mu.Lock()
	defer i.mu.Unlock()
	old, ok := i.sources.Get(id)
	if ok && old.providerIndex == p.ModifyIndex {
		return old, nil
	}
	s, err := newSource(p, issuer, i.now, i.log)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrUnavailable, err)
	}
	part := PartKeys
	if issuer != p.Issuer {
		part = PartEventKeys
	}
	s.onFetched = func(err error) {
		i.health.Report(p, part, err, s.refetch)
		if err != nil {
			i.onError(p, err)
		}
	}
	if len(s.staticKeys) == 0 {
		s.file = keyFileOf(i.dir, id)
		s.writer = &i.writer
	}
	if ok {
		old.client.CloseIdleConnections()
	}
	if ok && old.origin == s.origin {
		s.inherit(old)
	} else {
		s.metadata, s.fetchTime, err = s.file.load(s.origin, p.ModifyIndex, i.now())
		if err != nil {
			i.log.Warn("cannot read the stored keys of an identity provider: fetching them again", "provider", p.Name, "error", err)
		}
	}
	i.sources.Put(id, s)
	return s, nil
}
