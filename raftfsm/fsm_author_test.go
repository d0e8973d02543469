package raftfsm

import (
	"errors"
	"testing"

	"github.com/sallyport-gateway/sallyport/internal/format"
)

func encodeBy(t testing.TB, c Command, author string) []byte {
	t.Helper()
	data, err := EncodeBy(c, RequestID{}, author)
	if err != nil {
		t.Fatal(err)
	}
	return data
}

func TestCommandsOfRevokedAuthorsAreRejected(t *testing.T) {
	revoke := func(kind SubjectKind, subject string) Command {
		return &Revoke{Time: 5, Revocation: Revocation{ID: "rv-" + string(kind), Kind: kind, Subject: subject}}
	}
	logout := &Revoke{Time: 5, Revocation: Revocation{ID: "rv-logout", Kind: RevokeToken, Subject: "at-1", SignOut: true}}
	token := revoke(RevokeToken, "at-1")
	user := revoke(RevokeUser, "corp#ada")
	purge := &Purge{ExpiredBefore: 11}
	for name, c := range map[string]struct {
		before []Command
		want   error
	}{
		"expired":                {nil, nil},
		"expired and purged":     {[]Command{purge}, nil},
		"logged out":             {[]Command{logout}, nil},
		"logged out and purged":  {[]Command{logout, purge}, nil},
		"issuer revoked":         {[]Command{revoke(RevokeToken, "at-0")}, nil},
		"revoked":                {[]Command{token}, ErrAuthorRevoked},
		"revoked and purged":     {[]Command{token, purge}, ErrAuthorRevoked},
		"revoked, then a logout": {[]Command{token, logout}, ErrAuthorRevoked},
		"a logout, then revoked": {[]Command{logout, token}, ErrAuthorRevoked},
		"user revoked":           {[]Command{user}, ErrAuthorRevoked},
		"a logout, then user":    {[]Command{logout, user}, ErrAuthorRevoked},
		"sign-in revoked":        {[]Command{revoke(RevokeSession, "corp#sid")}, ErrAuthorRevoked},
	} {
		t.Run(name, func(t *testing.T) {
			r := newReplica(t)
			r.must(
				&PutIdentityProvider{Provider: IdentityProvider{Name: "corp", Issuer: "https://login.example"}},
				&PutUser{User: User{ID: "corp#ada", IdP: "corp", Subject: "ada"}},
				&PutAdminToken{Token: AdminToken{ID: "at-0", Hash: hashOf(1), Role: "owner"}},
				&PutAdminToken{CheckedIndex: Now - 1, Token: AdminToken{
					ID: "at-1", Hash: hashOf(2), Role: "owner", User: "corp#ada", Session: "corp#sid", IssuedBy: "at-0", ExpireTime: 10,
				}},
			)
			r.must(c.before...)
			res, err := r.Apply(r.Applied()+1, encodeBy(t, &PutAgent{Time: 20, Agent: Agent{Name: "a"}}, "at-1"))
			if _, created := r.Read().Agent("a"); err != nil || !errors.Is(res.Err, c.want) || created != (c.want == nil) {
				t.Errorf("got the result %v (agent created: %t, error %v), want %v", res.Err, created, err, c.want)
			}
		})
	}
}

func TestCommandWithATruncatedAuthorFieldIsRefused(t *testing.T) {
	data := encodeBy(t, &Barrier{}, "at-1")
	for length := range len(data) {
		if _, err := Decode(data[:length]); !errors.Is(err, format.ErrVersion) {
			t.Errorf("decoding the first %d bytes returned %v, want format.ErrVersion", length, err)
		}
	}
}

func TestAdminTokenIsNotIssuedForASignedOutBrowserSession(t *testing.T) {
	r := newReplica(t)
	r.must(
		&PutIdentityProvider{Provider: IdentityProvider{Name: "corp", Issuer: "https://login.example"}},
		&PutUser{User: User{ID: "corp#ada", IdP: "corp", Subject: "ada"}},
	)
	token := AdminToken{ID: "at-1", Hash: hashOf(1), Role: "owner", User: "corp#ada", SignIn: "bs-ended"}
	r.refuses(ErrRevoked, &PutAdminToken{CheckedIndex: r.Applied(), Token: token})
	// An admin token that is issued by another admin token is accepted even after the browser has signed out.
	token.IssuedBy = "at-0"
	r.must(&PutAdminToken{CheckedIndex: r.Applied(), Token: token})
}
