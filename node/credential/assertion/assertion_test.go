package assertion

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"

	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/internal/testing/statetest"
	"github.com/sallyport-gateway/sallyport/node/identity"
	"github.com/sallyport-gateway/sallyport/node/identity/person"
	"github.com/sallyport-gateway/sallyport/node/keys/signing"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const audience = "https://crm.example/mcp"

// fixture has both sides of identity assertions, the signed JWTs that tell an upstream who is calling: the issuer that signs them for the
// upstream "crm", and a node's cache that requests them.
type fixture struct {
	t      *testing.T
	state  *statetest.State
	issuer *Issuer
	cache  *Cache
	caller identity.Caller

	isDown, isRevoked atomic.Bool
	// asked counts all requests to sign an assertion. awaited counts only the requests that blocked a call, and not background renewals.
	asked, awaited atomic.Int64
}

type inCall struct{}

func newFixture(t *testing.T) *fixture {
	f := &fixture{t: t, state: statetest.New(t, "https://gateway.example")}
	f.caller = identity.Caller{
		Agent: &raftfsm.Agent{Name: "Helper"}, User: &raftfsm.User{ID: "corp#alice"},
		Facts: person.Facts{Email: "alice@corp.example", Groups: []string{"corp#sales"}},
	}
	f.putUpstream(func(*raftfsm.Upstream) {})
	f.issuer = &Issuer{
		Keys: NewKeys(f.state, f.state.Control, f.state.CatchUp), CheckFresh: func() error { return nil },
		Authenticate: func(_ context.Context, h http.Header, path string, _ time.Duration) (identity.Caller, error) {
			if f.isRevoked.Load() || h.Get("Authorization") != "Bearer valid" || path != "/mcp/crm" {
				return identity.Caller{}, identity.ErrRevoked
			}
			return f.caller, nil
		},
		MayUse: func(identity.Caller, *raftfsm.Upstream, identity.ForwardedCall) bool { return true },
	}
	f.cache = NewCache(f.state, func(ctx context.Context, r Request) (Response, error) {
		if f.asked.Add(1); ctx.Value(inCall{}) != nil {
			f.awaited.Add(1)
		}
		time.Sleep(100 * time.Millisecond)
		if f.isDown.Load() {
			return Response{}, errors.New("no voter responds")
		}
		return f.issuer.Issue(ctx, cluster.Peer{ID: "n1", Role: "edge"}, r)
	})
	return f
}

func (f *fixture) putUpstream(change func(*raftfsm.Upstream)) {
	u := raftfsm.Upstream{Name: "crm", URL: audience + "?team=1", Grant: raftfsm.GrantAssertion, Assertion: raftfsm.Assertion{Enabled: true}}
	change(&u)
	f.state.Must(&raftfsm.PutUpstream{Upstream: u})
}

func validCall() identity.ForwardedCall {
	return identity.ForwardedCall{Upstream: "crm", Header: http.Header{"Authorization": {"Bearer valid"}}}
}

func (f *fixture) get() (*Token, error) {
	u, _ := f.state.Read().Upstream("crm")
	return f.cache.Get(context.WithValue(f.t.Context(), inCall{}, true), RecipientOf(u), f.caller, validCall())
}

func (f *fixture) keySet() (set jose.JSONWebKeySet) {
	f.t.Helper()
	mux, w := http.NewServeMux(), httptest.NewRecorder()
	f.issuer.Keys.Route(mux)
	mux.ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/assertions/jwks.json", nil))
	if err := json.Unmarshal(w.Body.Bytes(), &set); err != nil || strings.Contains(w.Body.String(), `"d"`) {
		f.t.Fatalf("key set = %s (err %v), want public keys", w.Body, err)
	}
	return set
}

// verify validates an identity assertion (a JWT) as an upstream would, and returns its claims and the id of the signing key.
func (f *fixture) verify(raw string, keys jose.JSONWebKeySet) (c claims, key string) {
	f.t.Helper()
	token, err := jwt.ParseSigned(raw, []jose.SignatureAlgorithm{jose.ES256})
	if err == nil {
		err = token.Claims(&keys, &c)
	}
	if err == nil {
		err = c.ValidateWithLeeway(jwt.Expected{Issuer: "https://gateway.example/assertions", AnyAudience: jwt.Audience{audience}}, 0)
	}
	if err != nil {
		f.t.Fatalf("the assertion is refused at %v: %v", time.Now(), err)
	}
	return c, token.Headers[0].KeyID
}

func TestIdentityAssertionClaimsNameTheCaller(t *testing.T) {
	all := raftfsm.Assertion{Email: true, Groups: true}
	for _, c := range []struct {
		name   string
		wanted raftfsm.Assertion
		change func(*identity.Caller)
		want   string
	}{
		{"a user", raftfsm.Assertion{}, func(*identity.Caller) {}, `{"sub":"corp#alice","act":{"sub":"Helper"}}`},
		{"an agent alone", all, func(c *identity.Caller) { c.User = nil }, `{"sub":"Helper","act":{"sub":"Helper"}}`},
		{
			"a delegation",
			raftfsm.Assertion{},
			func(c *identity.Caller) { c.Act = []string{"Helper", "Planner"} },
			`{"sub":"corp#alice","act":{"sub":"Helper","act":{"sub":"Planner"}}}`,
		},
		{
			"listed claims", all, func(*identity.Caller) {},
			`{"sub":"corp#alice","act":{"sub":"Helper"},"email":"alice@corp.example","groups":["corp#sales"]}`,
		},
		{
			"no groups",
			raftfsm.Assertion{Groups: true},
			func(c *identity.Caller) { c.Groups = nil },
			`{"sub":"corp#alice","act":{"sub":"Helper"},"groups":[]}`,
		},
		{
			"chosen groups",
			raftfsm.Assertion{Groups: true, OnlyGroups: []string{"corp#eng-*", "corp#sales"}},
			func(c *identity.Caller) {
				c.Groups = []string{"corp#eng-db", "corp#hr", "corp#sales", "corp#sales-eu", "other#eng-db"}
			},
			`{"sub":"corp#alice","act":{"sub":"Helper"},"groups":["corp#eng-db","corp#sales"]}`,
		},
		{
			"unknown groups",
			raftfsm.Assertion{Groups: true},
			func(c *identity.Caller) { c.GroupsUnknown = "expired" },
			`{"sub":"corp#alice","act":{"sub":"Helper"}}`,
		},
	} {
		caller := newFixture(t).caller
		c.change(&caller)
		if got, err := json.Marshal(claimsOf(caller, c.wanted)); string(got) != c.want {
			t.Errorf("%s: claims = %s (err %v), want %s", c.name, got, err, c.want)
		}
	}
}

func TestIdentityAssertionsAreSignedOnlyForValidRequests(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*fixture, *Request)
		want   error
	}{
		"a valid request":  {func(*fixture, *Request) {}, nil},
		"another token":    {func(_ *fixture, r *Request) { r.Call.Header.Set("Authorization", "Bearer other") }, cluster.ErrRefused},
		"another audience": {func(_ *fixture, r *Request) { r.Audience = "sts.amazonaws.com" }, cluster.ErrRefused},
		"no such upstream": {func(_ *fixture, r *Request) { r.Call.Upstream = "other" }, cluster.ErrRefused},
		"an edge's admin":  {func(_ *fixture, r *Request) { r.Call.Admin = true }, cluster.ErrRefused},
		"a paused user":    {func(f *fixture, _ *Request) { f.caller.Paused = true }, cluster.ErrRefused},
		"a stale voter":    {func(f *fixture, _ *Request) { f.issuer.CheckFresh = func() error { return cluster.ErrStale } }, cluster.ErrStale},
		"no policy": {func(f *fixture, _ *Request) {
			f.issuer.MayUse = func(identity.Caller, *raftfsm.Upstream, identity.ForwardedCall) bool { return false }
		}, cluster.ErrRefused},
		"another region": {func(f *fixture, _ *Request) {
			f.putUpstream(func(u *raftfsm.Upstream) { u.Regions = []string{"us"} })
		}, cluster.ErrRefused},
		"an upstream without assertions": {func(f *fixture, _ *Request) {
			f.putUpstream(func(u *raftfsm.Upstream) { u.Grant, u.Assertion = raftfsm.GrantNone, raftfsm.Assertion{} })
		}, cluster.ErrRefused},
		"a check": {func(f *fixture, r *Request) {
			f.state.Must(&raftfsm.PutCheck{Check: raftfsm.Check{Name: "scan"}})
			r.Audience = "sallyport:check:scan"
		}, nil},
		"a check of another upstream": {func(f *fixture, r *Request) {
			f.state.Must(&raftfsm.PutCheck{Check: raftfsm.Check{Name: "scan", Upstreams: []string{"other"}}})
			r.Audience = "sallyport:check:scan"
		}, cluster.ErrRefused},
		"an emergency stop": {func(f *fixture, _ *Request) {
			f.state.Must(&raftfsm.Revoke{Revocation: raftfsm.Revocation{ID: "r", Kind: raftfsm.RevokeUpstream, Subject: "crm"}})
		}, cluster.ErrRefused},
		"a suspended agent": {func(f *fixture, _ *Request) {
			f.state.Must(&raftfsm.PutAgent{Agent: *f.caller.Agent})
			f.state.Must(&raftfsm.Revoke{Revocation: raftfsm.Revocation{ID: "r", Kind: raftfsm.SuspendAgent, Subject: f.caller.Agent.Name}})
		}, cluster.ErrRefused},
		"no public URL": {func(f *fixture, _ *Request) {
			f.state.Must(&raftfsm.PutSettings{Settings: raftfsm.Settings{Name: raftfsm.SettingsName}})
		}, ErrNoIssuer},
	} {
		f, r := newFixture(t), Request{Call: validCall(), Audience: audience}
		c.change(f, &r)
		got, err := f.issuer.Issue(t.Context(), cluster.Peer{ID: "n1", Role: "edge"}, r)
		if !errors.Is(err, c.want) || (got.JWT == "") != (c.want != nil) {
			t.Errorf("%s: got %d bytes and the error %v, want the error %v", name, len(got.JWT), err, c.want)
		}
	}
}

func TestIdentityAssertionOfAnActiveCallerIsRenewedInTheBackground(t *testing.T) {
	for _, pause := range []time.Duration{time.Second, 4*time.Minute + 50*time.Second} {
		synctest.Test(t, func(t *testing.T) {
			f := newFixture(t)
			go f.cache.Run(t.Context())
			var first sync.WaitGroup
			for range 20 {
				first.Go(func() { _, _ = f.get() })
			}
			first.Wait()
			index := f.state.Read().Index()
			for end := time.Now().Add(30 * time.Minute); time.Now().Before(end); time.Sleep(pause) {
				token, err := f.get()
				if err != nil || !token.lasts(renewBefore) {
					t.Fatalf("a call every %v got an assertion that expires within %v (err %v)", pause, renewBefore, err)
				}
			}
			if awaited, asked := f.awaited.Load(), f.asked.Load(); awaited != 1 || asked > 15 || f.state.Read().Index() != index {
				t.Errorf("a call every %v: calls waited for %d of %d requests to the voter, want 1 of at most 15, and no write", pause, awaited, asked)
			}
			time.Sleep(activeFor + lifetime + renewInterval)
			synctest.Wait()
			if n := f.cache.entries.Len(); n != 0 {
				t.Errorf("the cache holds %d assertions of an idle caller, want 0", n)
			}
		})
	}
}

func TestCallsStopWithinTheAssertionLifetimeIfRenewalFails(t *testing.T) {
	for name, fault := range map[string]func(*fixture) *atomic.Bool{
		"no voter": func(f *fixture) *atomic.Bool { return &f.isDown }, "revoked": func(f *fixture) *atomic.Bool { return &f.isRevoked },
	} {
		synctest.Test(t, func(t *testing.T) {
			f := newFixture(t)
			go f.cache.Run(t.Context())
			began := time.Now()
			token, err := f.get()
			for fault(f).Store(true); err == nil && time.Since(began) < time.Hour; token, err = f.get() {
				f.verify(token.JWT.ExposeString(), f.keySet())
				time.Sleep(5 * time.Second)
			}
			if served := time.Since(began); served < lifetime-2*minRemaining || served > lifetime {
				t.Errorf("%s: calls were served for %v, want almost %v", name, served, lifetime)
			}
			fault(f).Store(false)
			if _, err := f.get(); err != nil {
				t.Errorf("%s: after the fault has ended: %v, want an assertion", name, err)
			}
		})
	}
}

func TestCallerGetsANewIdentityAssertionWhenItsClaimsChange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.putUpstream(func(u *raftfsm.Upstream) { u.Assertion.Groups = true })
		for _, groups := range [][]string{{"corp#sales"}, {"corp#legal"}} {
			f.caller.Groups = groups
			token, err := f.get()
			if err != nil {
				t.Fatal(err)
			}
			if c, _ := f.verify(token.JWT.ExposeString(), f.keySet()); !slices.Equal(c.Groups, groups) {
				t.Errorf("groups = %v, want %v", c.Groups, groups)
			}
		}
	})
}

func TestRecreatedAgentDoesNotReuseTheDeletedAgentsIdentityAssertion(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		for _, c := range []struct {
			agent         string
			created, want int64
		}{{"Helper", 1, 1}, {"Helper", 2, 2}, {raftfsm.AgentInteractive, 3, 0}} {
			f.caller.Agent = &raftfsm.Agent{Meta: raftfsm.Meta{CreateTime: c.created}, Name: c.agent}
			token, err := f.get()
			if err != nil {
				t.Fatal(err)
			}
			if got, _ := f.verify(token.JWT.ExposeString(), f.keySet()); got.AgentCreated != c.want {
				t.Errorf("agent_created of %s = %d, want %d", c.agent, got.AgentCreated, c.want)
			}
		}
	})
}

// The test simulates the worst case for a rotation of signing keys: an upstream that caches the public keys for their full max-age, and
// does not fetch them again when it sees an unknown key id.
func TestAssertionSigningKeysRotateWithoutAFailedCall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		if _, err := f.issuer.Keys.Current(t.Context()); err != nil {
			t.Fatal(err)
		}
		time.Sleep(29 * 24 * time.Hour)
		go f.issuer.Keys.Run(t.Context())
		time.Sleep(24*time.Hour - 30*time.Minute)
		go f.cache.Run(t.Context())
		var used []string
		for range 12 {
			keys := f.keySet()
			for range 10 {
				token, err := f.get()
				if err != nil {
					t.Fatal(err)
				}
				_, key := f.verify(token.JWT.ExposeString(), keys)
				used = slices.Compact(append(used, key))
				time.Sleep(30 * time.Second)
			}
		}
		if keys := f.keySet().Keys; len(used) != 2 || len(keys) != 1 || keys[0].KeyID != used[1] {
			t.Errorf("the keys %v have signed and %d are published, want two, of which the last is published", used, len(keys))
		}
		if n := len(slices.Collect(f.state.Read().SigningKeys())); n != 0 {
			t.Errorf("%d of these keys count for access tokens, want 0", n)
		}
	})
}

func TestNoAssertionSigningKeyIsCreatedUntilAnUpstreamNeedsOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.state.Must(&raftfsm.DeleteUpstream{Name: "crm"})
		go f.issuer.Keys.Run(t.Context())
		for want := range 2 {
			synctest.Wait()
			if got := len(f.keySet().Keys); got != want {
				t.Errorf("%d keys are published, want %d", got, want)
			}
			f.putUpstream(func(*raftfsm.Upstream) {})
		}
	})
}

func TestCacheDropsIdentityAssertionsSignedWithAWithdrawnKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		old, err := f.get()
		if err != nil {
			t.Fatal(err)
		}
		if _, err := signing.Withdraw(t.Context(), f.state, f.state.Control, time.Now(), f.state.Read().Index()+1); err != nil {
			t.Fatal(err)
		}
		next, err := f.get()
		if err != nil {
			t.Fatal(err)
		}
		f.verify(next.JWT.ExposeString(), f.keySet())
		if next.Key != old.Key || next.Previous.ExposeString() != old.JWT.ExposeString() {
			t.Error("the new assertion does not continue the old one, so sessions would end and an echo would not be masked")
		}
	})
}

func TestAssertionIsBackdatedAndExpiresFiveMinutesAfterSigning(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		token, err := f.get()
		if err != nil {
			t.Fatal(err)
		}
		c, _ := f.verify(token.JWT.ExposeString(), f.keySet())
		if now := time.Now().Unix(); int64(*c.IssuedAt) != now-30 || int64(*c.Expiry) != now+300 {
			t.Errorf("iat = %d and exp = %d, want 30 seconds before and 300 seconds after %d", *c.IssuedAt, *c.Expiry, now)
		}
	})
}

func TestPoliciesSeeTheClientsAddressOnlyIfAVoterReportsIt(t *testing.T) {
	const address = "192.0.2.7:1"
	for role, want := range map[string]string{"voter": address, "edge": ""} {
		f, call := newFixture(t), validCall()
		call.RemoteAddr = address
		f.issuer.MayUse = func(_ identity.Caller, _ *raftfsm.Upstream, seen identity.ForwardedCall) bool {
			return seen.RemoteAddr == want
		}
		if _, _, err := f.issuer.Verify(t.Context(), cluster.Peer{ID: "n1", Role: role}, call, 0); err != nil {
			t.Errorf("%s: got %v, want the policies to see the address %q", role, err, want)
		}
	}
}
