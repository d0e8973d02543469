package scim

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// The sum of these timeouts stays below the minute that Okta waits for a response.
const (
	applyTimeout = 10 * time.Second
	endTimeout   = 40 * time.Second
)

// apply commits a command even if the client disconnects, because a deactivation must not depend on the connection. action describes the
// command in errors.
func (s *Server) apply(ctx context.Context, action string, c raftfsm.Command) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), applyTimeout)
	defer cancel()
	_, err := s.store.Apply(ctx, c)
	if err == nil {
		return nil
	}
	switch err = fmt.Errorf("%s: %w", action, err); {
	case errors.Is(err, raftfsm.ErrPanicked):
		return errBug(err)
	case !isRejection(err):
		return unavailable(err)
	}
	return err
}

// put stores a SCIM user, and then revokes the users who lose access through the change. It revokes even if the SCIM user was already
// inactive, because the request may retry one that failed between the two steps. It returns raftfsm.ErrConflict if the stored SCIM user has
// changed since old was read.
func (s *Server) put(ctx context.Context, old, next *raftfsm.SCIMUser) error {
	matched := s.store.Read().AffectedUsers(next)
	command := &raftfsm.PutSCIMUser{Time: s.now().UnixMilli(), SCIMUser: *next, Expect: &old.ModifyIndex, MatchByName: true}
	command.AsideUntil = s.graceDeadline(next)
	err := s.apply(ctx, "put account "+next.ID, command)
	if errors.Is(err, raftfsm.ErrExists) {
		return s.conflictError(next)
	}
	if err != nil && isRejection(err) {
		return err
	}
	// Revoke even if the write's outcome is unknown: revocations reach the nodes without a quorum.
	if ended := s.endAccess(ctx, old, next, matched); ended != nil {
		return unavailable(errors.Join(err, ended))
	}
	return err
}

// endAccess revokes the SCIM user's previous user if it was reassigned, and all matched users if the SCIM user is inactive.
func (s *Server) endAccess(ctx context.Context, old, next *raftfsm.SCIMUser, matched []string) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), endTimeout)
	defer cancel()
	var errs []error
	if old.User != "" && old.User != next.User && !s.store.Read().AreAliases(old.User, next.User) {
		errs = append(errs, s.end(ctx, old.User, "the identity provider gave the account to another user", s.graceDeadline(next)))
	}
	for _, user := range matched {
		if next.Active {
			break
		}
		if user != next.User {
			s.log.Warn("a deactivated account matched a user by email or login, not by subject: "+
				"at the provider, map the attribute in provisioning.subject to the claim that identifies users",
				"user", user, "account", next.ID)
		}
		errs = append(errs, s.end(ctx, user, "the identity provider deactivated the account", s.graceDeadline(next)))
	}
	if err := errors.Join(errs...); err != nil {
		return fmt.Errorf("end the access of account %s: %w", next.ID, err)
	}
	return nil
}

// graceDeadline returns until when the users who lose access through a SCIM user keep their connected accounts, or 0 if they do not.
func (s *Server) graceDeadline(a *raftfsm.SCIMUser) int64 {
	view := s.store.Read()
	p, ok := view.IdentityProvider(a.IdP)
	if !ok {
		return 0
	}
	return view.GraceDeadline(p, s.now().UnixMilli())
}

// conflictError returns the conflict error for the attribute that another SCIM user already uses.
func (s *Server) conflictError(a *raftfsm.SCIMUser) error {
	if other, ok := s.store.Read().SCIMUserNamed(a.IdP, a.UserName); ok && other.ID != a.ID {
		return errTaken("user", "userName")
	}
	return errTaken("user", "externalId")
}
