package events

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/node/identity/issuer"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// effect is the action that a security event requires.
type effect int

const (
	unknown effect = iota
	nothing
	signOut    // like a logout: see Server.signOut
	endSession // revoke what derives from the session that the event names, or the user if it names none
	endUser
	disable // revoke all of the user's access, and block new sign-ins
	enable
)

// name returns the event type in the form "caep session-revoked", or "" for a type outside the OpenID namespace.
func (e event) name() string {
	name, ok := strings.CutPrefix(e.kind, openIDEvents)
	if !ok {
		return ""
	}
	return strings.Replace(name, "/event-type/", " ", 1)
}

// effectOf maps an event type to its effect. It knows CAEP 1.0, RISC 1.0, the Shared Signals Framework and Google's OAuth token events.
func effectOf(e event) effect {
	switch e.name() {
	case "caep session-revoked":
		// Okta names no initiator for an ordinary sign-out (https://developer.okta.com/docs/reference/ssf-transmitter-sets/).
		if e.Initiator == "user" || e.Initiator == "" {
			return signOut
		}
		return endSession
	case "caep credential-change":
		// A user who adds a credential, such as a passkey, does not invalidate the existing ones, so no access ends.
		if e.ChangeType == "create" {
			return nothing
		}
		if e.isOwnFactorChange() {
			return signOut
		}
		return endUser
	case "caep assurance-level-change":
		if e.ChangeDirection == "decrease" {
			return endUser
		}
		return nothing
	case "risc account-disabled", "risc account-purged":
		return disable
	case "risc account-enabled":
		return enable
	case "risc sessions-revoked", "risc credential-compromise", "risc account-credential-change-required", "oauth tokens-revoked",
		"oauth token-revoked":
		return endUser
	case "ssf verification", "ssf stream-updated", "sse verification", "sse stream-updated", "risc verification":
		return nothing
	default:
		return unknown
	}
}

// isOwnFactorChange reports whether users have updated or removed one of their own second factors, as they do for a new phone. A changed
// password, and a credential that is revoked, may follow a compromise.
func (e event) isOwnFactorChange() bool {
	isFactor := e.CredentialType != "" && e.CredentialType != "password"
	return e.Initiator == "user" && isFactor && (e.ChangeType == "update" || e.ChangeType == "delete")
}

// isOwnPasswordChange ignores change_type, because Okta sends "revoke" for a routine change.
func (e event) isOwnPasswordChange() bool {
	return e.name() == "caep credential-change" && e.Initiator == "user" && e.CredentialType == "password"
}

// asideDeadline returns until when the user whose access an event ends keeps their connected accounts, or 0 if they lose them at once.
func (s *Server) asideDeadline(p *raftfsm.IdentityProvider, e event) int64 {
	switch now := s.config.Now(); {
	case !s.config.Store.Read().Has(raftfsm.FeatureAccountGrace):
	case e.isOwnPasswordChange() && !p.LogoutEndsUser:
		return now.Add(raftfsm.AsidePeriod).UnixMilli()
	case e.name() == "risc account-disabled" && e.Reason != "hijacking": // a provider may report one deactivation by SCIM and by an event
		return s.config.Store.Read().GraceDeadline(p, now.UnixMilli())
	}
	return 0
}

// applyEvent applies an event on every node, and ignores unknown event types. A known event that matches no user is refused, so that the
// provider reports a failure instead of assuming that access has ended.
func (s *Server) applyEvent(ctx context.Context, p *raftfsm.IdentityProvider, t *issuer.Token, e event) error {
	what := effectOf(e)
	if what == unknown || what == nothing {
		s.config.Logger.Info("ignoring an identity provider event that requires no action", "provider", p.Name, "event", e.kind, "known",
			what == nothing)
		return nil
	}
	about, err := s.resolveSubject(p, t, e)
	if errors.Is(err, errCritical) {
		s.config.Logger.Warn("discarding an identity provider event", "provider", p.Name, "event", e.kind, "error", err)
		return nil
	}
	if err != nil {
		return refuse(http.StatusBadRequest, "invalid_request", "the event cannot be applied: %v", err)
	}
	reason := "identity provider " + p.Name + ": " + e.kind[strings.LastIndex(e.kind, "/")+1:]
	if what == signOut || what == endSession {
		return s.revokeSession(ctx, p, about, what == signOut, reason)
	}
	if len(about.matches) == 0 {
		return errUnknownUser()
	}
	for _, who := range about.matches {
		if what == enable {
			err = s.activate(ctx, who, true, e.time(t), 0)
		} else {
			ending := terms{reason: reason, asideUntil: s.asideDeadline(p, e), isRoutine: e.isOwnPasswordChange()}
			err = s.revokeUser(ctx, who, what == disable, ending)
		}
		if err != nil {
			return err
		}
	}
	s.config.Logger.Info("applied an identity provider event", "provider", p.Name, "event", e.kind, "users", len(about.matches))
	return nil
}

// revokeSession handles an event that ends sessions, such as session-revoked (CAEP 1.0 section 3.1).
func (s *Server) revokeSession(ctx context.Context, p *raftfsm.IdentityProvider, about target, isSignOut bool, reason string) error {
	end := func(about target) error {
		if isSignOut {
			return s.signOut(ctx, p, about, reason)
		}
		return s.endSession(ctx, p, about, terms{reason: reason})
	}
	if about.session == "" && len(about.matches) == 0 {
		return errUnknownUser()
	}
	known := about.session == "" || userOf(s.config.Store.Read(), raftfsm.UserID(p.Name, about.session)) != ""
	if err := end(about); err != nil || known || p.LogoutEndsUser || len(about.matches) == 0 {
		return err
	}
	// The event's session id matches none from the provider's tokens, so end all of the user's sessions instead.
	about.session = ""
	return end(about)
}

func errUnknownUser() error {
	return refuse(http.StatusBadRequest, "invalid_request", "no known user matches the subject, so no access was ended. "+
		"Users are known once they have signed in or are provisioned. "+
		"Set claims.user to the claim by which the provider identifies users, or provision accounts, "+
		"and end this user's access with sallyport revoke user")
}

// revokeUser revokes all of a user's access. If permanent is set, it first deactivates the account, so that the user cannot sign in again
// between the two steps.
func (s *Server) revokeUser(ctx context.Context, who match, permanent bool, t terms) error {
	if permanent {
		err := s.activate(ctx, who, false, time.Time{}, t.asideUntil)
		if errors.Is(err, cluster.ErrOldNode) && who.user != "" { // an old member blocks the deactivation, but must not block the revocation
			return errors.Join(err, s.end(ctx, who.user, t))
		} else if err != nil {
			return err
		}
	}
	if !who.known() { // the event matches no known user, so the intended user may still have access
		return errUnknownUser()
	}
	if who.user == "" {
		return nil
	}
	return s.end(ctx, who.user, t)
}

// activate sets whether a user's account is active, or blocks or unblocks a user who has no account. It restores access only if the record
// has not changed since the event's time, because events can arrive late, out of order or replayed.
func (s *Server) activate(ctx context.Context, who match, active bool, at time.Time, asideUntil int64) error {
	for who.scimUser != "" {
		scimUser, ok := s.config.Store.Read().SCIMUser(who.scimUser)
		if !ok || scimUser.Active == active || (active && !at.After(time.UnixMilli(scimUser.ModifyTime))) {
			return nil
		}
		next := *scimUser
		next.Active = active
		err := s.apply(ctx, &raftfsm.PutSCIMUser{
			Time: s.config.Now().UnixMilli(), SCIMUser: next, Expect: &scimUser.ModifyIndex, MatchByName: true, AsideUntil: asideUntil,
		})
		if err == nil || !errors.Is(err, raftfsm.ErrConflict) {
			return err
		}
	}
	if who.user == "" {
		return nil
	}
	if u, ok := s.config.Store.Read().User(who.user); active && (!ok || !u.Disabled || !at.After(time.UnixMilli(u.ModifyTime))) {
		return nil
	}
	return s.apply(ctx, &raftfsm.PutAccess{Time: s.config.Now().UnixMilli(), User: who.user, Barred: !active, AsideUntil: asideUntil})
}

func (s *Server) apply(ctx context.Context, c raftfsm.Command) error {
	if _, err := s.config.Store.Apply(ctx, c); err != nil {
		return fmt.Errorf("update the user's access: %w", err)
	}
	return nil
}
