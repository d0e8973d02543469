package raftfsm

import (
	"crypto/sha256"
	"fmt"
	"slices"
	"testing"
)

const (
	annLedger = "ledger:user/corp#ann"
	bobLedger = "ledger:user/corp#bob"
	revokeURL = issuer + "/revoke"
)

func refreshHash(name string) []byte {
	h := sha256.Sum256([]byte(name))
	return h[:]
}

// connectFlow returns a command that begins the OAuth flow in which a user connects an account at the upstream "ledger".
func connectFlow(id, user string) *PutFlow {
	return &PutFlow{Time: 30, Flow: Flow{
		ID: id, Kind: FlowConnect, User: user, Upstream: "ledger", UpstreamIndex: ledgerIndex, Issuer: issuer, TokenURL: issuer + "/token",
		RevocationURL: revokeURL,
		ClientID:      "client", Browser: hashOf(3), ExpireTime: 1000,
	}, Sealed: sealed(controlKey, "verifier of "+id)}
}

// connect returns a command that stores the credential which a user obtained in an OAuth flow. If the parameter refresh is empty, the
// credential has no refresh token.
func connect(flow, attempt, user string, generation uint64, refresh string) *ConnectCredential {
	c := &ConnectCredential{Time: 60, Flow: flow, Attempt: attempt, Credential: Credential{
		ID: CredentialID("ledger", UserSubject(user)), Upstream: "ledger", Subject: UserSubject(user), Grant: GrantAuthorizationCode,
		State:      CredentialActive,
		Generation: generation, Sealed: regional("access"), ExpireTime: 900, RefreshTime: 700, Scope: "read",
	}}
	if refresh != "" {
		c.RefreshToken, c.Credential.RefreshHash = sealed(controlKey, refresh), refreshHash(refresh)
	}
	return c
}

// connectInNewFlow returns the commands of a whole OAuth flow in which a user connects an account at the upstream "ledger".
func connectInNewFlow(name, user string, generation uint64, refresh string) []Command {
	return []Command{connectFlow(name, user), take(name, "code "+name), connect(name, "code "+name, user, generation, refresh)}
}

func ledger() *PutUpstream {
	return &PutUpstream{Time: 25, Upstream: Upstream{
		Name: "ledger", URL: "https://ledger.example/mcp", Grant: GrantAuthorizationCode, Issuer: issuer, ClientID: "client",
		Regions: []string{"eu"},
	}}
}

// ledgerIndex is the Raft log index at which the fixture function connected creates the upstream "ledger".
const ledgerIndex = 17

// connected returns the fixture signedIn, plus an account of the user ann at the upstream "ledger". Her credential has version number
// (generation) 1 and the refresh token "first".
func connected(t testing.TB) *replica {
	t.Helper()
	r := signedIn(t)
	r.must(ledger())
	r.must(connectInNewFlow("connect", ann, 1, "first")...)
	return r
}

func begin(attempt string) *BeginRefresh {
	return &BeginRefresh{Time: 100, Credential: annLedger, Generation: 1, Attempt: attempt, Node: "node-a", Deadline: 160}
}

func again(attempt string) *BeginRefresh {
	c := begin(attempt)
	c.Again = true
	return c
}

func complete(attempt string, outcome RefreshOutcome) *CompleteRefresh {
	c := &CompleteRefresh{Time: 110, Credential: annLedger, Attempt: attempt, Outcome: outcome, Problem: "why"}
	switch outcome {
	case RefreshRenewed:
		c.Problem = ""
		c.Renewed = &Renewed{
			Generation: 2, Sealed: regional("access 2"), RefreshToken: sealed(controlKey, "second"), RefreshHash: refreshHash("second"),
			Scope: "write", ExpireTime: 1900, RefreshTime: 1700,
		}
	case RefreshKept:
		c.NextTime = 300
	}
	return c
}

func renewed(change func(*Renewed)) *CompleteRefresh {
	c := complete("a1", RefreshRenewed)
	change(c.Renewed)
	return c
}

func revokeLedger(id string) *Revoke {
	return &Revoke{Time: 120, Revocation: Revocation{ID: id, Kind: RevokeCredential, Subject: annLedger}}
}

func TestBeginRefreshRefusesConcurrentOrStaleAttempts(t *testing.T) {
	change := func(f func(*BeginRefresh)) *BeginRefresh {
		c := begin("a2")
		f(c)
		return c
	}
	uncertain := []Command{begin("a1"), complete("a1", RefreshUncertain)}
	elsewhere := again("a2")
	elsewhere.Node = "node-e"
	runAttempts(t, connected, []attempt{
		{"idle", nil, begin("a1"), nil},
		{"under way", []Command{begin("a1")}, begin("a2"), ErrConflict},
		{"under way, by the same attempt", []Command{begin("a1")}, begin("a1"), ErrConflict},
		{"under way, again", []Command{begin("a1")}, again("a2"), ErrConflict},
		{"under way, past its deadline", []Command{begin("a1")}, change(func(c *BeginRefresh) { c.Time, c.Deadline = 900, 960 }), ErrConflict},
		{"idle, again", nil, again("a1"), ErrConflict},
		{"kept", []Command{begin("a1"), complete("a1", RefreshKept)}, begin("a2"), nil},
		{"kept, by the attempt that ended", []Command{begin("a1"), complete("a1", RefreshKept)}, begin("a1"), ErrConflict},
		{"uncertain", uncertain, begin("a2"), ErrConflict},
		{"uncertain, again", uncertain, again("a2"), nil},
		{"uncertain, again by another node", uncertain, elsewhere, ErrConflict},
		{"uncertain, again by the same attempt", uncertain, again("a1"), ErrConflict},
		{"uncertain, again while it is under way", append(uncertain[:2:2], again("a2")), again("a3"), ErrConflict},
		{"uncertain, again and uncertain", append(uncertain[:2:2], again("a2"), complete("a2", RefreshUncertain)), again("a3"), ErrConflict},
		{"uncertain, again and kept", append(uncertain[:2:2], again("a2"), complete("a2", RefreshKept)), again("a3"), ErrConflict},
		{
			"uncertain, again and kept, then as if nothing were", append(uncertain[:2:2], again("a2"), complete("a2", RefreshKept)), begin("a3"),
			ErrConflict,
		},
		{"uncertain, then known to be kept", append(uncertain[:2:2], complete("a1", RefreshKept)), begin("a2"), nil},
		{"renewed, the generation before", []Command{begin("a1"), complete("a1", RefreshRenewed)}, begin("a2"), ErrConflict},
		{
			"renewed, the generation that is",
			[]Command{begin("a1"), complete("a1", RefreshRenewed)},
			change(func(c *BeginRefresh) { c.Generation = 2 }), nil,
		},
		{
			"renewed without a refresh token",
			[]Command{begin("a1"), renewed(func(n *Renewed) { n.RefreshToken, n.RefreshHash = nil, nil })},
			change(func(c *BeginRefresh) { c.Generation = 2 }), ErrConflict,
		},
		{"ended", []Command{begin("a1"), complete("a1", RefreshEnded)}, change(func(c *BeginRefresh) { c.Generation = 2 }), ErrConflict},
		{"revoked", []Command{revokeLedger("rc")}, change(func(c *BeginRefresh) { c.Generation = 2 }), ErrConflict},
		{"a generation to come", nil, change(func(c *BeginRefresh) { c.Generation = 2 }), ErrConflict},
		{"nothing to refresh", nil, change(func(c *BeginRefresh) { c.Credential = "crm:gateway" }), ErrConflict},
		{"unknown", nil, change(func(c *BeginRefresh) { c.Credential = bobLedger }), ErrNotFound},
		{"no attempt", nil, change(func(c *BeginRefresh) { c.Attempt = "" }), ErrInvalid},
		{"no node", nil, change(func(c *BeginRefresh) { c.Node = "" }), ErrInvalid},
		{"past its deadline at once", nil, change(func(c *BeginRefresh) { c.Deadline = c.Time }), ErrInvalid},
	})
}

func TestCompleteRefreshAcceptsOnlyAValidResultOfTheCurrentAttempt(t *testing.T) {
	begun := []Command{begin("a1")}
	uncertain := append(begun[:1:1], complete("a1", RefreshUncertain))
	twice := append(uncertain[:2:2], again("a2"))
	other := connectInNewFlow("bob", bob, 1, "second")
	runAttempts(t, connected, []attempt{
		{"renewed", begun, complete("a1", RefreshRenewed), nil},
		{"renewed with the same refresh token", begun, renewed(func(n *Renewed) { n.RefreshHash = refreshHash("first") }), nil},
		{"kept", begun, complete("a1", RefreshKept), nil},
		{"ended", begun, complete("a1", RefreshEnded), nil},
		{"expired", begun, complete("a1", RefreshExpired), nil},
		{"uncertain", begun, complete("a1", RefreshUncertain), nil},
		{"no outcome", begun, complete("a1", ""), ErrInvalid},
		{"another attempt", begun, complete("a2", RefreshRenewed), ErrConflict},
		{"no attempt under way", nil, complete("a1", RefreshRenewed), ErrConflict},
		{"no attempt named", nil, complete("", RefreshRenewed), ErrConflict},
		{"the first of two", twice, complete("a1", RefreshRenewed), ErrConflict},
		{"the second of two", twice, complete("a2", RefreshRenewed), nil},
		{"the second of two ends it", twice, complete("a2", RefreshEnded), nil},
		{"renewed late", uncertain, complete("a1", RefreshRenewed), nil},
		{"ended late", uncertain, complete("a1", RefreshEnded), nil},
		{"kept late", uncertain, complete("a1", RefreshKept), nil},
		{"revoked meanwhile", append(begun[:1:1], revokeLedger("rc")), complete("a1", RefreshRenewed), ErrNotFound},
		{"deleted meanwhile", append(begun[:1:1], &DeleteUpstream{Name: "ledger"}), complete("a1", RefreshRenewed), ErrNotFound},
		{"emptied meanwhile", append(begun[:1:1], moved()), complete("a1", RefreshRenewed), ErrNotFound},
		{
			"connected anew meanwhile", append(begun[:1:1], connectInNewFlow("again", ann, 2, "other")...),
			complete("a1", RefreshRenewed), ErrConflict,
		},
		{"unknown", nil, &CompleteRefresh{Credential: bobLedger, Attempt: "a1", Outcome: RefreshKept}, ErrNotFound},
		{"renewed without tokens", begun, &CompleteRefresh{Credential: annLedger, Attempt: "a1", Outcome: RefreshRenewed}, ErrInvalid},
		{"renewed without a token to use", begun, renewed(func(n *Renewed) { n.Sealed = nil }), ErrInvalid},
		{"renewed for another generation", begun, renewed(func(n *Renewed) { n.Generation = 3 }), ErrConflict},
		{
			"renewed for another region than the upstream's", begun, renewed(func(n *Renewed) { n.Sealed = map[string][]byte{"us": []byte("x")} }),
			ErrInvalid,
		},
		{"renewed under a retired key", begun, renewed(func(n *Renewed) { n.Sealed = map[string][]byte{"eu": sealed(99, "x")} }), ErrConflict},
		{"a refresh token under a retired key", begun, renewed(func(n *Renewed) { n.RefreshToken = sealed(99, "x") }), ErrConflict},
		{"a refresh token without its hash", begun, renewed(func(n *Renewed) { n.RefreshHash = nil }), ErrInvalid},
		{"a hash without a refresh token", begun, renewed(func(n *Renewed) { n.RefreshToken = nil }), ErrInvalid},
		{"a hash of another size", begun, renewed(func(n *Renewed) { n.RefreshHash = []byte("short") }), ErrInvalid},
		{"the refresh token of another credential", append(other, begun...), complete("a1", RefreshRenewed), nil},
	})
}

func TestRepeatedCompleteRefreshChangesNothing(t *testing.T) {
	for _, c := range []struct {
		name     string
		before   []Command
		outcome  RefreshOutcome
		attempt  string
		after    []Command
		repeated error
	}{
		{"renewed", []Command{begin("a1")}, RefreshRenewed, "a1", nil, nil},
		{"kept", []Command{begin("a1")}, RefreshKept, "a1", nil, nil},
		{"ended", []Command{begin("a1")}, RefreshEnded, "a1", nil, nil},
		{"uncertain", []Command{begin("a1")}, RefreshUncertain, "a1", nil, nil},
		{
			"uncertain for the second time", []Command{begin("a1"), complete("a1", RefreshUncertain), again("a2")}, RefreshUncertain, "a2", nil, nil,
		},
		{"kept in the second try", []Command{begin("a1"), complete("a1", RefreshUncertain), again("a2")}, RefreshKept, "a2", nil, nil},
		{"renewed and revoked", []Command{begin("a1")}, RefreshRenewed, "a1", []Command{revokeLedger("rc")}, nil},
		{
			"renewed and under way again",
			[]Command{begin("a1")},
			RefreshRenewed, "a1",
			[]Command{&BeginRefresh{Time: 200, Credential: annLedger, Generation: 2, Attempt: "a9", Node: "node-a", Deadline: 260}},
			nil,
		},
		{"kept and under way again", []Command{begin("a1")}, RefreshKept, "a1", []Command{begin("a9")}, nil},
		{"renewed, and renewed by another since", []Command{begin("a1")}, RefreshRenewed, "a1", []Command{
			&BeginRefresh{Time: 200, Credential: annLedger, Generation: 2, Attempt: "a9", Node: "node-a", Deadline: 260},
			&CompleteRefresh{Credential: annLedger, Attempt: "a9", Outcome: RefreshRenewed, Renewed: &Renewed{Generation: 3, Sealed: regional("x")}},
		}, ErrConflict},
	} {
		t.Run(c.name, func(t *testing.T) {
			r := connected(t)
			r.must(c.before...)
			r.must(complete(c.attempt, c.outcome))
			r.must(c.after...)
			before := string(contents(t, r.Read()))
			if c.repeated != nil {
				r.refuses(c.repeated, complete(c.attempt, c.outcome))
			} else {
				r.must(complete(c.attempt, c.outcome))
			}
			if string(contents(t, r.Read())) != before {
				t.Fatal("repeating the command changed the state")
			}
		})
	}
}

// summaryOf summarizes the fields of a credential that these tests compare.
func summaryOf(v View, id string) string {
	c, ok := v.Credential(id)
	if !ok {
		return "none"
	}
	attempt, refresh := "", ""
	if c.Attempt != nil {
		attempt = " attempt " + c.Attempt.ID
	}
	if s, ok := v.Secret(RefreshSecret(id, c.Generation)); ok && len(c.RefreshHash) > 0 {
		refresh = " refresh " + string(s.Sealed[6:])
	}
	return fmt.Sprintf("%s %d%s%s due %d failures %d", c.State, c.Generation, refresh, attempt, c.RefreshTime, c.Failures)
}

func TestRefreshCommandsDriveCredentialStateTransitions(t *testing.T) {
	for _, c := range []struct {
		name   string
		do     []Command
		want   string
		secret int // the number of stored refresh tokens
	}{
		{"connected", nil, "active 1 refresh first due 700 failures 0", 1},
		{"begun", []Command{begin("a1")}, "active 1 refresh first attempt a1 due 160 failures 0", 1},
		{"renewed", []Command{begin("a1"), complete("a1", RefreshRenewed)}, "active 2 refresh second due 1700 failures 0", 1},
		{"kept", []Command{begin("a1"), complete("a1", RefreshKept)}, "active 1 refresh first due 300 failures 1", 1},
		{"ended", []Command{begin("a1"), complete("a1", RefreshEnded)}, "ended 2 due 0 failures 1", 0},
		{"uncertain", []Command{begin("a1"), complete("a1", RefreshUncertain)}, "uncertain 1 refresh first attempt a1 due 0 failures 1", 1},
		{
			"mended",
			[]Command{begin("a1"), complete("a1", RefreshUncertain), complete("a1", RefreshRenewed)},
			"active 2 refresh second due 1700 failures 0", 1,
		},
		{
			"mended, since nothing was sent",
			[]Command{begin("a1"), complete("a1", RefreshUncertain), complete("a1", RefreshKept)},
			"active 1 refresh first due 300 failures 2", 1,
		},
		{
			"again",
			[]Command{begin("a1"), complete("a1", RefreshUncertain), again("a2")},
			"uncertain 1 refresh first attempt a2 due 160 failures 1", 1,
		},
		{
			"again, uncertain",
			[]Command{begin("a1"), complete("a1", RefreshUncertain), again("a2"), complete("a2", RefreshUncertain)},
			"uncertain 1 refresh first attempt a2 due 0 failures 2", 1,
		},
		{
			"again, not sent",
			[]Command{begin("a1"), complete("a1", RefreshUncertain), again("a2"), complete("a2", RefreshKept)},
			"uncertain 1 refresh first attempt a2 due 0 failures 2", 1,
		},
		{
			"renewed without a refresh token",
			[]Command{begin("a1"), renewed(func(n *Renewed) { n.RefreshToken, n.RefreshHash = nil, nil })},
			"active 2 due 0 failures 0", 0,
		},
		{
			"failed twice, renewed",
			[]Command{
				begin("a1"), complete("a1", RefreshKept), begin("a2"), complete("a2", RefreshKept), begin("a3"), complete("a3", RefreshRenewed),
			},
			"active 2 refresh second due 1700 failures 0", 1,
		},
		{"revoked", []Command{begin("a1"), revokeLedger("rc")}, "revoked 2 due 0 failures 0", 1},
		{
			"connected again", append([]Command{begin("a1")}, connectInNewFlow("again", ann, 2, "other")...),
			"active 2 refresh other due 700 failures 0", 1,
		},
		{
			"connected again after it was uncertain",
			append([]Command{begin("a1"), complete("a1", RefreshUncertain)}, connectInNewFlow("again", ann, 2, "other")...),
			"active 2 refresh other due 700 failures 0", 1,
		},
		{
			"connected again after it ended",
			append([]Command{begin("a1"), complete("a1", RefreshEnded)}, connectInNewFlow("again", ann, 3, "other")...),
			"active 3 refresh other due 700 failures 0", 1,
		},
		{
			"connected again after it was revoked", append([]Command{revokeLedger("rc")}, connectInNewFlow("again", ann, 3, "other")...),
			"active 3 refresh other due 700 failures 0", 2,
		},
		{"connected without a refresh token", connectInNewFlow("again", ann, 2, ""), "active 2 due 0 failures 0", 0},
	} {
		t.Run(c.name, func(t *testing.T) {
			r := connected(t)
			r.must(c.do...)
			v := r.Read()
			if got := summaryOf(v, annLedger); got != c.want {
				t.Errorf("credential = %q, want %q", got, c.want)
			}
			n := 0
			for s := range v.Secrets() {
				if len(s.ID) > 8 && s.ID[:8] == "refresh/" {
					n++
				}
			}
			if n != c.secret {
				t.Errorf("%d refresh tokens are stored, want %d", n, c.secret)
			}
		})
	}
}

func TestSameAccountSinceAdvancesOnReconnectButNotOnRefresh(t *testing.T) {
	r := connected(t)
	r.must(&RaiseLevel{Time: 1, Level: Level12})
	secondBegin, second := begin("a2"), complete("a2", RefreshRenewed)
	secondBegin.Generation, second.Renewed.Generation = 2, 3
	for _, step := range []struct {
		commands []Command
		want     uint64
	}{
		{[]Command{begin("a1"), complete("a1", RefreshRenewed), secondBegin, second}, 1},
		{connectInNewFlow("other", ann, 4, "other"), 4},
	} {
		r.must(step.commands...)
		if c, _ := r.Read().Credential(annLedger); c.SameAccountSince() != step.want {
			t.Errorf("generation %d has had its account since %d, want %d", c.Generation, c.SameAccountSince(), step.want)
		}
	}
}

func TestRequestRefreshMakesAnIdleCredentialDueAtOnce(t *testing.T) {
	request := func(generation uint64) *RequestRefresh {
		return &RequestRefresh{Time: 100, Credential: annLedger, Generation: generation}
	}
	runAttempts(t, connected, []attempt{
		{"asked for", nil, request(1), nil},
		{"asked for twice", []Command{request(1)}, request(1), nil},
		{"another generation", nil, request(2), ErrConflict},
		{"under way", []Command{begin("a1")}, request(1), ErrConflict},
		{"uncertain", []Command{begin("a1"), complete("a1", RefreshUncertain)}, request(1), ErrConflict},
		{"revoked", []Command{revokeLedger("rc")}, request(2), ErrConflict},
		{"nothing to refresh", nil, &RequestRefresh{Credential: "crm:gateway", Generation: 1}, ErrConflict},
		{"unknown", nil, &RequestRefresh{Credential: bobLedger, Generation: 1}, ErrNotFound},
	})
	r := connected(t)
	watch := r.Read().WatchCredentials()
	r.must(request(1))
	if c, _ := r.Read().Credential(annLedger); c.RefreshTime != 100 || !watch.Fired() {
		t.Fatalf("RefreshTime = %d, watch fired = %v; want 100, true", c.RefreshTime, watch.Fired())
	}
}

func TestDueCredentialsAreListedInOrderOfTheirDueTime(t *testing.T) {
	r := connected(t)
	for i, due := range []int64{300, 100, 0, 200, 100} {
		user := fmt.Sprint("corp#u", i)
		c := connect(user, "code "+user, user, 1, "of "+user)
		c.Credential.RefreshTime = due
		r.must(&PutUser{User: userOf("corp", fmt.Sprint("u", i))}, connectFlow(user, user), take(user, "code "+user), c)
	}
	due := func(now int64) (times []int64) {
		for c := range r.Read().CredentialsDue(now) {
			times = append(times, c.RefreshTime)
		}
		return times
	}
	for now, want := range map[int64][]int64{99: nil, 100: {100, 100}, 250: {100, 100, 200}, 5000: {100, 100, 200, 300, 700}} {
		if got := due(now); !slices.Equal(got, want) {
			t.Errorf("credentials due by %d = %v, want %v", now, got, want)
		}
	}
	for range r.Read().CredentialsDue(5000) {
		break // The iterator must support stopping early.
	}
	// While a refresh is in progress, its credential is listed as due at the refresh's deadline, which is time 160 here.
	r.must(begin("a1"))
	if got := due(160); !slices.Equal(got, []int64{100, 100, 160}) {
		t.Errorf("due times = %v, want [100 100 160]", got)
	}
}

func TestSecretsCanBeReencryptedAndAKeyInUseCannotBeRemoved(t *testing.T) {
	id := RefreshSecret(annLedger, 1)
	reseal := func(change func(*Reseal)) *Reseal {
		c := &Reseal{Place: SealedSecret, ID: id, Old: sum(sealed(controlKey, "first")), New: sealed(controlKey, "again"), Generation: 1}
		change(c)
		return c
	}
	runAttempts(t, connected, []attempt{
		{"sealed again", nil, reseal(func(*Reseal) {}), nil},
		{"another value meanwhile", nil, reseal(func(c *Reseal) { c.Old = sum([]byte("x")) }), ErrConflict},
		{"another generation", nil, reseal(func(c *Reseal) { c.Generation = 2 }), ErrConflict},
		{"under a retired key", nil, reseal(func(c *Reseal) { c.New = sealed(99, "x") }), ErrConflict},
		{"by nothing", nil, reseal(func(c *Reseal) { c.New = nil }), ErrInvalid},
		{"unknown", nil, reseal(func(c *Reseal) { c.ID = "none" }), ErrNotFound},
	})
	r := connected(t)
	before, _ := r.Read().Secret(id)
	r.must(reseal(func(*Reseal) {}))
	if after, _ := r.Read().Secret(id); after.ModifyIndex != before.ModifyIndex || string(after.Sealed[6:]) != "again" {
		t.Fatalf("resealed secret = %+v, previously %+v; want the new value and the same ModifyIndex", after, before)
	}
	// An encryption key must not be removed from its keyring while a stored Secret is still encrypted with it.
	next := ring(KeyringControl, 50, "node-a")
	next.Keys = append(next.Keys, KeyringKey{ID: controlKey})
	only := ring(KeyringControl, 50, "node-a")
	r.must(&PutKeyring{Keyring: next})
	r.refuses(ErrConflict, &PutKeyring{Keyring: only})
}
