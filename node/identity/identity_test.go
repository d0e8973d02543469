package identity

import (
	"errors"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/testing/statetest"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

type store struct {
	*raftfsm.State
	t      testing.TB
	next   uint64
	ending *raftfsm.PendingSubjects
}

func (s *store) Read() raftfsm.View { return s.State.Read().With(s.ending) }

// setPending replaces the set of pending revocations with the given subjects.
func (s *store) setPending(of ...raftfsm.Subject) {
	ending := raftfsm.PendingSubjects{}
	for _, subject := range of {
		ending[subject] = struct{}{}
	}
	s.ending = &ending
}

func (s *store) do(c raftfsm.Command) {
	s.t.Helper()
	data, err := raftfsm.Encode(c, raftfsm.RequestID{})
	if err != nil {
		s.t.Fatal(err)
	}
	s.next++
	if res, err := s.Apply(s.next, data); err != nil || res.Err != nil {
		s.t.Fatalf("apply: err = %v, result error = %v", err, res.Err)
	}
}

// issueFor issues a gateway token with which the agent acts for user, and returns it as a request header.
func (s *store) issueFor(id, user string) http.Header {
	s.t.Helper()
	text, hash, err := crypto.NewToken(crypto.GatewayToken)
	if err != nil {
		s.t.Fatal(err)
	}
	s.do(&raftfsm.PutGatewayToken{Token: raftfsm.GatewayToken{ID: id, Agent: "A", User: user, Hash: hash}})
	return bearer(text)
}

func (s *store) issue(id string, expires time.Time) http.Header {
	s.t.Helper()
	text, hash, err := crypto.NewToken(crypto.GatewayToken)
	if err != nil {
		s.t.Fatal(err)
	}
	token := raftfsm.GatewayToken{ID: id, Agent: "A", Hash: hash}
	if !expires.IsZero() {
		token.ExpireTime = expires.UnixMilli()
	}
	s.do(&raftfsm.PutGatewayToken{Token: token})
	return bearer(text)
}

func (a *Authenticator) mustAuthenticate(t *testing.T, h http.Header) Caller {
	t.Helper()
	c, err := a.Authenticate(t.Context(), h, "/mcp/x")
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func (a *Authenticator) currentErr(c Caller) error {
	_, err := a.Current(c, 0)
	return err
}

func bearer(token crypto.Secret) http.Header {
	return http.Header{"Authorization": {"Bearer " + token.ExposeString()}}
}

func newStore(t testing.TB) *store {
	t.Helper()
	state, err := raftfsm.New()
	if err != nil {
		t.Fatal(err)
	}
	s := &store{State: state, t: t}
	for _, c := range statetest.Founding(raftfsm.Level) {
		s.do(c)
	}
	s.do(&raftfsm.PutAgent{Agent: raftfsm.Agent{Name: "A"}})
	return s
}

func TestOnlyValidGatewayTokensAuthenticate(t *testing.T) {
	s := newStore(t)
	now := time.Now()
	a := New(Config{State: s})
	a.now = func() time.Time { return now }
	good := s.issue("good", time.Time{})
	c, err := a.Authenticate(t.Context(), good, "/mcp/x")
	if err != nil || c.Agent.Name != "A" || c.Token != "good" {
		t.Fatalf("got the caller %+v (error %v), want agent A with the token good", c, err)
	}
	if _, err := a.Authenticate(t.Context(), s.issue("later", now.Add(time.Second)), "/mcp/x"); err != nil {
		t.Fatalf("an unexpired token got %v, want no error", err)
	}
	foreign, _, err := crypto.NewToken(crypto.GatewayToken)
	if err != nil {
		t.Fatal(err)
	}
	admin, _, err := crypto.NewToken(crypto.AdminToken)
	if err != nil {
		t.Fatal(err)
	}
	revoked := s.issue("revoked", time.Time{})
	s.do(&raftfsm.Revoke{Revocation: raftfsm.Revocation{ID: "r", Kind: raftfsm.RevokeToken, Subject: "revoked"}})
	text := good.Get("Authorization")
	for name, c := range map[string]struct {
		h    http.Header
		want error
	}{
		"none":          {http.Header{}, ErrNoToken},
		"basic":         {http.Header{"Authorization": {"Basic eDp5"}}, ErrToken},
		"twice":         {http.Header{"Authorization": {text, text}}, ErrRequest},
		"no scheme":     {http.Header{"Authorization": {text[7:]}}, ErrToken},
		"cut":           {http.Header{"Authorization": {text[:len(text)-1]}}, ErrToken},
		"not issued":    {bearer(foreign), ErrToken},
		"admin token":   {bearer(admin), ErrToken},
		"expires now":   {s.issue("expired", now), ErrExpired},
		"revoked token": {revoked, ErrRevoked},
	} {
		if _, err := a.Authenticate(t.Context(), c.h, "/mcp/x"); !errors.Is(err, c.want) {
			t.Errorf("%s: %v, want %v", name, err, c.want)
		}
	}
	s.do(&raftfsm.Revoke{Revocation: raftfsm.Revocation{ID: "r2", Kind: raftfsm.RevokeAgent, Subject: "A"}})
	if _, err := a.Authenticate(t.Context(), good, "/mcp/x"); !errors.Is(err, ErrRevoked) || !errors.Is(a.currentErr(c), ErrRevoked) {
		t.Fatalf("the token of a revoked agent got %v, want ErrRevoked", err)
	}
	if _, err := a.Authenticate(t.Context(), s.issue("new", time.Time{}), "/mcp/x"); err != nil {
		t.Fatalf("a token issued after the revocation got %v, want no error", err)
	}
}

func TestRecheckingACallerDetectsExpiryAndRevocation(t *testing.T) {
	type change func(*store)
	revoke := func(token string) change {
		return func(s *store) {
			s.do(&raftfsm.Revoke{Revocation: raftfsm.Revocation{ID: "r", Kind: raftfsm.RevokeToken, Subject: token}})
		}
	}
	pending := func(subject raftfsm.Subject) change { return func(s *store) { s.setPending(subject) } }
	for name, test := range map[string]struct {
		change change
		want   error
	}{
		"expired":                   {func(*store) { time.Sleep(time.Hour) }, ErrExpired},
		"token revoked":             {revoke("t1"), ErrRevoked},
		"another token revoked":     {revoke("t2"), nil},
		"agent deleted":             {func(s *store) { s.do(&raftfsm.DeleteAgent{Name: "A", RevocationID: "r"}) }, ErrRevoked},
		"pending for the token":     {pending(raftfsm.Subject{Kind: raftfsm.RevokeToken, ID: "t1"}), ErrRevoked},
		"pending for another token": {pending(raftfsm.Subject{Kind: raftfsm.RevokeToken, ID: "t2"}), nil},
		"pending for the agent":     {pending(raftfsm.Subject{Kind: raftfsm.RevokeAgent, ID: "A"}), ErrRevoked},
		"pending for another agent": {pending(raftfsm.Subject{Kind: raftfsm.RevokeAgent, ID: "B"}), nil},
	} {
		synctest.Test(t, func(t *testing.T) {
			s := newStore(t)
			a := New(Config{State: s})
			c := a.mustAuthenticate(t, s.issue("t1", time.Now().Add(time.Hour)))
			s.issue("t2", time.Time{})
			test.change(s)
			if err := a.currentErr(c); !errors.Is(err, test.want) {
				t.Errorf("%s: Current returned %v, want %v", name, err, test.want)
			}
		})
	}
}

func TestTokenRotationShortensTheExpiryOfAnAlreadyAuthenticatedCaller(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStore(t)
		a := New(Config{State: s})
		c, end := a.mustAuthenticate(t, s.issue("t1", time.Now().Add(24*time.Hour))), time.Now().Add(time.Minute)
		s.do(&raftfsm.RotateGatewayToken{Time: time.Now().UnixMilli(), Old: "t1", EndTime: end.UnixMilli(), ID: "t2", Hash: [32]byte{1}})
		if now, err := a.Current(c, 0); err != nil || !now.Expires.Equal(end) {
			t.Errorf("after the rotation, the caller expires at %s (error %v), want %s", now.Expires, err, end)
		}
		time.Sleep(time.Minute)
		if err := a.currentErr(c); !errors.Is(err, ErrExpired) {
			t.Errorf("after the overlap, Current returned %v, want ErrExpired", err)
		}
	})
}

func TestTokenUseIsReportedHourly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStore(t)
		told := map[string]int{}
		a := New(Config{State: s, Used: func(ids []string, _ time.Time) {
			for _, id := range ids {
				told[id]++
			}
		}})
		one, two := s.issue("t1", time.Time{}), s.issue("t2", time.Time{})
		use := func(h http.Header) {
			if _, err := a.Authenticate(t.Context(), h, "/mcp/x"); err != nil {
				t.Fatal(err)
			}
		}
		// Use the token once a minute for 150 minutes. Use is reported at most once an hour, so this must produce three reports.
		for range 150 {
			use(one)
			time.Sleep(time.Minute)
		}
		use(two)
		s.do(&raftfsm.Revoke{Revocation: raftfsm.Revocation{ID: "r1", Kind: raftfsm.RevokeToken, Subject: "t2"}})
		time.Sleep(2 * UseEvery)
		if _, err := a.Authenticate(t.Context(), two, "/mcp/x"); err == nil || told["t1"] != 3 || told["t2"] != 1 {
			t.Errorf("got the error %v and the reported uses %v, want an error, 3 for t1 and 1 for t2", err, told)
		}
	})
}

func TestRecheckingACallerDoesNotCountAsTokenUse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, uses := newStore(t), 0
		a := New(Config{State: s, Used: func([]string, time.Time) { uses++ }})
		c, err := a.Authenticate(t.Context(), s.issue("t1", time.Time{}), "/mcp/x")
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(2 * UseEvery)
		if _, err := a.Current(c, 0); err != nil || uses != 1 {
			t.Errorf("got %d reported uses and the error %v, want 1 and none", uses, err)
		}
	})
}

func TestPendingRevocationsRefuseTokens(t *testing.T) {
	s := newStore(t)
	a := New(Config{State: s})
	one, two := s.issue("t1", time.Time{}), s.issue("t2", time.Time{})
	c, err := a.Authenticate(t.Context(), one, "/mcp/x")
	if err != nil {
		t.Fatal(err)
	}
	s.setPending(raftfsm.Subject{Kind: raftfsm.RevokeToken, ID: "t1"})
	if _, err := a.Authenticate(t.Context(), one, "/mcp/x"); !errors.Is(err, ErrRevoked) || !errors.Is(a.currentErr(c), ErrRevoked) {
		t.Errorf("a token with a pending revocation got %v, want ErrRevoked", err)
	}
	if _, err := a.Authenticate(t.Context(), two, "/mcp/x"); err != nil {
		t.Errorf("another token of the agent got %v, want no error", err)
	}
	s.setPending(raftfsm.Subject{Kind: raftfsm.RevokeAgent, ID: "A"})
	if _, err := a.Authenticate(t.Context(), two, "/mcp/x"); !errors.Is(err, ErrRevoked) {
		t.Errorf("a token of an agent with a pending revocation got %v, want ErrRevoked", err)
	}
	// Simulate that the pending revocation is dropped instead of committed. The token must then work again.
	s.setPending()
	if _, err := a.Authenticate(t.Context(), one, "/mcp/x"); err != nil {
		t.Errorf("after the revocation was rejected, got %v, want no error", err)
	}
}
