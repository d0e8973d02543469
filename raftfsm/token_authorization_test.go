package raftfsm

import (
	"bytes"
	"testing"
)

func client(id string) *PutClient {
	return &PutClient{Time: 60, Client: Client{
		ID: id, Name: "client " + id, RedirectURIs: []string{"https://client.example/cb"}, ExpireTime: 200,
	}}
}

func code(id, user, authorization string) *PutCode {
	a := Authorization{ID: authorization, Client: "cl-1", Agent: AgentInteractive, User: user, Resource: "https://gateway.example"}
	return &PutCode{Time: 62, Code: Code{ID: id, RedirectURI: "https://client.example/cb", Challenge: "c", ExpireTime: 120, Authorization: a}}
}

// redeem returns a command that redeems an authorization code. The hash of the new refresh token is derived from the parameter refresh.
func redeem(code string, refresh byte) *TakeCode {
	h := hashOf(refresh)
	return &TakeCode{Time: 63, ID: code, RefreshHash: h[:], ExpireTime: 5000, Family: []byte("family")}
}

func rotate(authorization string, old, next byte, now int64) *RotateRefreshToken {
	a, b := hashOf(old), hashOf(next)
	return &RotateRefreshToken{Time: now, Authorization: authorization, Old: a[:], New: b[:], ExpireTime: now + 60_000}
}

func TestSpentExpiredOrUnknownOAuthCodesAndRefreshTokensAreRefused(t *testing.T) {
	late := redeem("code-bob", 2)
	late.Time, late.ExpireTime = 121, 5000
	withSecret := client("cl-9")
	withSecret.Client.SecretHash = []byte("short")
	runAttempts(t, fuzzedT, []attempt{
		{"code redeemed", nil, redeem("code-bob", 2), nil},
		{"code redeemed twice", []Command{redeem("code-bob", 2)}, redeem("code-bob", 3), ErrUsed},
		{"code too old", nil, late, ErrExpired},
		{"no such code", nil, redeem("none", 2), ErrNotFound},
		{"code of a user who is gone", nil, code("x", "corp#nobody", "au-x"), ErrNotFound},
		{"code for an authorization that there is", nil, code("x", ann, "au-ann"), ErrExists},
		{"code for one named like a token", nil, code("x", ann, "t1"), ErrExists},
		{"client that there is", nil, client("cl-1"), ErrExists},
		{"client with half a secret", nil, withSecret, ErrInvalid},
		{
			"second key for client ids",
			[]Command{&PutClientIDKey{Sealed: sealed(controlKey, "first")}},
			&PutClientIDKey{Sealed: sealed(controlKey, "second")}, ErrExists,
		},
		{"refresh token replaced", nil, rotate("au-ann", 1, 2, 100), nil},
		{"unknown refresh token", nil, rotate("au-ann", 7, 2, 100), ErrNotFound},
		{"refresh token of another", nil, rotate("au-none", 1, 2, 100), ErrNotFound},
		{"refresh token too late", nil, rotate("au-ann", 1, 2, 6000), ErrExpired},
		{"refresh token of long ago", nil, ofFamily(rotate("au-ann", 7, 2, 100), "family"), ErrUsed},
		{"refresh token that somebody made up", nil, ofFamily(rotate("au-ann", 7, 2, 100), "other"), ErrNotFound},
		{
			"code after the sign-out",
			[]Command{&Revoke{Revocation: Revocation{ID: "rs", Kind: RevokeSession, Subject: "corp#sid-ann"}}},
			inSession(code("x", ann, "au-x")), ErrRevoked,
		},
		{"two processes with one refresh token", []Command{rotate("au-ann", 1, 2, 100)}, rotate("au-ann", 1, 3, 100+refreshGrace), nil},
		{"and each goes on", []Command{rotate("au-ann", 1, 2, 100), rotate("au-ann", 1, 3, 110)}, rotate("au-ann", 2, 4, 120), nil},
		{
			"stolen refresh token",
			[]Command{rotate("au-ann", 1, 2, 100), rotate("au-ann", 2, 3, 200)},
			withTime(rotate("au-ann", 1, 4, 0), 101+refreshGrace), ErrUsed,
		},
		{"used twice", []Command{&UseOnce{Used: Used{ID: "j", ExpireTime: 9}}}, &UseOnce{Used: Used{ID: "j", ExpireTime: 10}}, ErrUsed},
		{"used for ever", nil, &UseOnce{Used: Used{ID: "j"}}, ErrInvalid},
		{
			"signing key that never ends", nil, &PutSigningKey{Key: SigningKey{ID: "k", Public: []byte("{}"), SignTime: 5}, Private: []byte("p")},
			ErrInvalid,
		},
	})
}

func ofFamily(c *RotateRefreshToken, family string) *RotateRefreshToken {
	c.Family = []byte(family)
	return c
}

func inSession(c *PutCode) *PutCode {
	c.Code.Authorization.Session = "corp#sid-ann"
	return c
}

// withTime sets the time of a rotation, and makes the new refresh token expire a minute later.
func withTime(c *RotateRefreshToken, now int64) *RotateRefreshToken {
	c.Time, c.ExpireTime = now, now+60_000
	return c
}

func TestPurgeRemovesExpiredOAuthCodesClientsAuthorizationsAndSigningKeys(t *testing.T) {
	r := fuzzed(t)
	r.must(
		&UseOnce{Used: Used{ID: "j", ExpireTime: 100}},
		&PutSigningKey{Key: SigningKey{ID: "k", Public: []byte("{}"), SignTime: 5, ExpireTime: 100}, Private: sealed(controlKey, "p")},
		client("idle"),
	)
	if c, _ := r.Read().Client("cl-1"); c.ExpireTime != 5000 {
		t.Errorf("the approved client expires at %d, want 5000", c.ExpireTime)
	}
	r.must(&Purge{Time: 121 + flowGrace})
	v := r.Read()
	if count(v.Codes()) != 0 || v.HasUsed() || count(v.Authorizations()) != 1 || count(v.SigningKeys()) != 1 || count(v.Clients()) != 2 {
		t.Error("Purge did not remove exactly the expired records")
	}
	r.must(&Purge{ExpiredBefore: 300})
	v = r.Read()
	if _, ok := v.Secret(SigningSecret("k")); ok || count(v.SigningKeys()) != 0 || count(v.Clients()) != 1 || count(v.Authorizations()) != 1 {
		t.Error("Purge did not remove exactly the expired signing key and client")
	}
	r.must(&Purge{ExpiredBefore: 5001})
	if v = r.Read(); count(v.Authorizations())+count(v.Clients()) != 0 {
		t.Error("expired authorizations or clients remain after Purge")
	}
}

func TestRestoreTakesTheOAuthClientIDKeyFromTheBackupIfItHasOne(t *testing.T) {
	for name, c := range map[string]struct{ current, archived, want string }{
		"a new cluster":                {"", "archived", "archived"},
		"a new cluster with a key":     {"current", "archived", "archived"},
		"a backup from before the key": {"current", "", "current"},
	} {
		withKey := func(key string) *State {
			r := fuzzed(t)
			if key != "" {
				r.must(&PutClientIDKey{Sealed: sealed(controlKey, key)})
			}
			return r.State
		}
		unchanged := func(v SealedValue) (map[string][]byte, error) { return map[string][]byte{v.Slot: v.Sealed}, nil }
		merged, err := Merge(withKey(c.current), withKey(c.archived), MergeOptions{Time: 100, Reseal: unchanged})
		if err != nil {
			t.Fatal(err)
		}
		if got, ok := merged.view.Secret(ClientIDKeySecret); !ok || !bytes.Equal(got.Sealed, sealed(controlKey, c.want)) {
			t.Errorf("%s: the key is %+v, want the %s one", name, got, c.want)
		}
	}
}
