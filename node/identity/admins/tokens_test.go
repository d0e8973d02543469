package admins

import (
	"crypto/sha256"
	"errors"
	"testing"

	"github.com/sallyport-gateway/sallyport/internal/testing/statetest"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestNoAdminTokenIsIssuedToAUserWhoHasLostAccess(t *testing.T) {
	for _, c := range []struct {
		kind    raftfsm.SubjectKind
		subject string
		want    error
	}{
		{raftfsm.RevokeUser, "corp#ada", raftfsm.ErrRevoked},
		{raftfsm.RevokeSession, "corp#sid", raftfsm.ErrRevoked},
		{raftfsm.RevokeSession, "corp#another", nil},
	} {
		s := statetest.New(t, "https://gateway.example")
		s.Must(
			&raftfsm.PutIdentityProvider{Provider: raftfsm.IdentityProvider{Name: "corp", Issuer: "https://login.example"}},
			&raftfsm.PutUser{User: raftfsm.User{ID: "corp#ada", IdP: "corp", Subject: "ada"}},
		)
		confirmed := s.Read().Index()
		issue := func(id string) raftfsm.Command {
			return &raftfsm.PutAdminToken{CheckedIndex: confirmed, Token: raftfsm.AdminToken{
				ID: id, Hash: sha256.Sum256([]byte(id)), Role: "owner", User: "corp#ada", Session: "corp#sid",
			}}
		}
		s.Must(issue("before"), &raftfsm.Revoke{Revocation: raftfsm.Revocation{ID: "rv", Kind: c.kind, Subject: c.subject}})
		before, _ := s.Read().AdminToken("before")
		_, err := s.Apply(t.Context(), issue("after"))
		if ended := s.Read().AdminTokenRevoked(before); !errors.Is(err, c.want) || ended != (c.want != nil) {
			t.Errorf("after revoking %s %s: earlier token revoked = %t, issuing another = %v, want error %v", c.kind, c.subject, ended, err, c.want)
		}
	}
}
