// Package events receives an identity provider's notifications that a user's access should end: back-channel logout, security events (CAEP
// and RISC) and global token revocation.
package events

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"net/http"
	"slices"
	"time"

	jsonv2 "github.com/go-json-experiment/json"

	"github.com/sallyport-gateway/sallyport/node/identity/issuer"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const (
	maxBodyBytes = 64 << 10
	// endTimeout limits the wait for all nodes to confirm a revocation. The revocation continues if the provider disconnects earlier.
	endTimeout = time.Minute
)

// Store is the replicated state.
type Store interface {
	Read() raftfsm.View
	Apply(context.Context, raftfsm.Command) (raftfsm.Result, error)
}

// Verifier checks the signature of a provider's token. issuer.Issuers implements it.
type Verifier interface {
	VerifyEvent(ctx context.Context, p *raftfsm.IdentityProvider, raw string) (*issuer.Token, error)
}

// Config holds a Server's dependencies.
type Config struct {
	Store    Store
	Verifier Verifier
	// End revokes all access of a user (a raftfsm.User.ID). EndSession revokes what derives from one sign-in (raftfsm.UserID(idp, sid)). Both
	// return once every node has confirmed, and return raftfsm.ErrNotFound if there is nothing to revoke.
	// asideUntil is as in raftfsm.Revocation.
	End        func(ctx context.Context, user, reason string, asideUntil int64) error
	EndSession func(ctx context.Context, subject, reason string) error
	// EndRoutinely is End with raftfsm.Revocation.IsRoutine.
	EndRoutinely func(ctx context.Context, user, reason string, asideUntil int64) error
	// EndAdminToken revokes one admin token on every node, because its user has logged out at the identity provider.
	EndAdminToken func(ctx context.Context, id, reason string) error
	// Called reports whether any call was made on behalf of a user.
	Called    func(ctx context.Context, user string) bool
	PublicURL func() string
	Logger    *slog.Logger
	Now       func() time.Time // defaults to time.Now
}

// Server serves the endpoints below /idp/{name} that identity providers call when a user signs out or leaves.
type Server struct {
	config  Config
	replays *replayGuard
}

// New returns a Server.
func New(c Config) *Server {
	if c.Now == nil {
		c.Now = time.Now
	}
	return &Server{config: c, replays: &replayGuard{store: c.Store, now: c.Now}}
}

// refusal is an error response with the protocol's status and error code.
type refusal struct {
	status int
	code   string
	reason string
}

func (r *refusal) Error() string { return r.reason }

func refuse(status int, code, format string, args ...any) error {
	return &refusal{status: status, code: code, reason: fmt.Sprintf(format, args...)}
}

// protocol describes the error format of one endpoint.
type protocol struct {
	name               string
	codeKey, reasonKey string
	// failure is the response to an internal error. It asks the provider to retry.
	failure refusal
}

// endpoint handles a request from the identity provider that the path names.
type endpoint func(http.ResponseWriter, *http.Request, *raftfsm.IdentityProvider) error

// serve runs do, and responds with status on success or with an error in the format of p.
func (s *Server) serve(w http.ResponseWriter, r *http.Request, do endpoint, status int, p protocol) {
	w.Header().Set("Cache-Control", "no-store")
	provider, ok := s.config.Store.Read().IdentityProvider(r.PathValue("name"))
	if !ok {
		s.fail(w, r, p, refuse(http.StatusNotFound, "invalid_request", "there is no such identity provider"))
		return
	}
	if err := do(w, r, provider); err != nil {
		s.fail(w, r, p, err)
		return
	}
	w.WriteHeader(status)
}

// fail logs err and writes the error response.
func (s *Server) fail(w http.ResponseWriter, r *http.Request, p protocol, err error) {
	answer, known := errors.AsType[*refusal](err)
	if known {
		s.config.Logger.Info("refused a request from an identity provider", "endpoint", p.name, "provider", r.PathValue("name"), "error", err)
	} else {
		answer = &p.failure
		s.config.Logger.Warn("cannot complete an identity provider's request", "endpoint", p.name, "provider", r.PathValue("name"), "error", err)
	}
	body, err := jsonv2.Marshal(map[string]string{p.codeKey: answer.code, p.reasonKey: answer.reason}, jsonv2.Deterministic(true))
	if err != nil {
		body = nil
	}
	if answer.status == http.StatusUnauthorized {
		w.Header().Set("WWW-Authenticate", "Bearer")
	}
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(answer.status)
	_, _ = w.Write(body)
}

// terms describe the revocation of a user. The fields are as in raftfsm.Revocation.
type terms struct {
	reason     string
	asideUntil int64
	isRoutine  bool
}

// end revokes all access of a user. A user with nothing to revoke is not an error.
func (s *Server) end(ctx context.Context, user string, t terms) error {
	end := s.config.End
	if t.isRoutine && s.config.Store.Read().Has(raftfsm.FeatureTokenIssuers) {
		end = s.config.EndRoutinely
	}
	if err := end(ctx, user, t.reason, t.asideUntil); err != nil && !errors.Is(err, raftfsm.ErrNotFound) {
		return fmt.Errorf("end all access of a user: %w", err)
	}
	return nil
}

// signOut ends the browser sessions and admin sign-ins that derive from the named provider session, or all of the user's if none is named.
// Agents, clients and connected accounts keep working, unless the provider is configured with LogoutEndsUser.
func (s *Server) signOut(ctx context.Context, p *raftfsm.IdentityProvider, about target, reason string) error {
	if p.LogoutEndsUser {
		return s.endSession(ctx, p, about, terms{reason: reason, isRoutine: true})
	}
	if about.session == "" && slices.ContainsFunc(about.matches, func(who match) bool { return !who.known() }) {
		return errUnknownUser()
	}
	view := s.config.Store.Read()
	for _, b := range recordsAbout(p, about, view.SessionsFrom, view.SessionsOf) {
		if err := s.apply(ctx, &raftfsm.EndSession{ID: b.ID}); err != nil && !errors.Is(err, raftfsm.ErrNotFound) {
			return err
		}
	}
	// Read the tokens only now: once a browser session has ended, the sign-ins that it confirmed can no longer be redeemed.
	view = s.config.Store.Read()
	for _, t := range recordsAbout(p, about, view.AdminTokensFrom, view.AdminTokensOf) {
		if t.RevokedIndex != 0 || !t.EndsAtLogout() {
			continue
		}
		if err := s.config.EndAdminToken(ctx, t.ID, reason); err != nil && !errors.Is(err, raftfsm.ErrNotFound) {
			return fmt.Errorf("end an admin sign-in: %w", err)
		}
	}
	return nil
}

// endSession revokes everything that derives from the named provider session. It revokes the user too if no session is named, or if the
// provider is configured with LogoutEndsUser.
func (s *Server) endSession(ctx context.Context, p *raftfsm.IdentityProvider, about target, t terms) error {
	if about.session != "" {
		session := raftfsm.UserID(p.Name, about.session)
		if user := userOf(s.config.Store.Read(), session); user != "" && !slices.ContainsFunc(about.matches, match.known) {
			about.matches = []match{{user: user}}
		}
		if err := s.config.EndSession(ctx, session, t.reason); err != nil && !errors.Is(err, raftfsm.ErrNotFound) {
			return fmt.Errorf("end a sign-in: %w", err)
		}
		if !p.LogoutEndsUser {
			return nil
		}
	}
	for _, who := range about.matches {
		if err := s.revokeUser(ctx, who, false, t); err != nil {
			return err
		}
	}
	return nil
}

// recordsAbout returns the records that derive from the target's provider session, or those of its users if it names no session.
func recordsAbout[T any](p *raftfsm.IdentityProvider, about target, fromSession, ofUser func(string) iter.Seq[*T]) (found []*T) {
	if about.session != "" {
		return slices.Collect(fromSession(raftfsm.UserID(p.Name, about.session)))
	}
	seen := map[string]bool{}
	for _, who := range about.matches {
		if !seen[who.user] {
			found = slices.AppendSeq(found, ofUser(who.user))
		}
		seen[who.user] = true
	}
	return found
}

// userOf returns the user of a provider session, or "" if no session, authorization or token derives from it.
func userOf(view raftfsm.View, session string) string {
	for s := range view.SessionsFrom(session) {
		return s.User
	}
	for a := range view.AuthorizationsFrom(session) {
		return a.User
	}
	for t := range view.GatewayTokensFrom(session) {
		return t.User
	}
	for t := range view.AdminTokensFrom(session) {
		return t.User
	}
	return ""
}
