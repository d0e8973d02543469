package raftfsm

import (
	"testing"
)

func TestOnlyTheCallbackThatClaimedAnOAuthFlowMayStoreItsCredential(t *testing.T) {
	taken := []Command{connectFlow("f2", ann), take("f2", "c2")}
	change := func(f func(*ConnectCredential)) *ConnectCredential {
		c := connect("f2", "c2", ann, 2, "other")
		f(c)
		return c
	}
	relabelled := ledger()
	relabelled.Upstream.Labels, relabelled.Upstream.Scopes = map[string]string{"a": "b"}, []string{"more"}
	entered := connectFlow("f2", ann)
	entered.Flow.UpstreamIndex = 0
	static := ledger()
	static.Upstream.Grant = GrantStatic
	runAttempts(t, connected, []attempt{
		{"anew", taken, change(func(*ConnectCredential) {}), nil},
		{"delivered once more", append(taken[:2:2], connect("f2", "c2", ann, 2, "other")), connect("f2", "c2", ann, 2, "other"), nil},
		{"by an attempt that did not take the flow", taken, change(func(c *ConnectCredential) { c.Attempt = "c1" }), ErrConflict},
		{
			"by another attempt after it was done", append(taken[:2:2], connect("f2", "c2", ann, 2, "other")),
			change(func(c *ConnectCredential) { c.Attempt = "c1" }), ErrConflict,
		},
		{"by a flow that was not taken", taken[:1], change(func(*ConnectCredential) {}), ErrConflict},
		{"by no flow", nil, change(func(*ConnectCredential) {}), ErrNotFound},
		{"by a login", []Command{loginFlow("f2", "corp"), take("f2", "c2")}, change(func(*ConnectCredential) {}), ErrConflict},
		{"by a login that is done", nil, change(func(c *ConnectCredential) { c.Flow, c.Attempt = "login", "code" }), ErrConflict},
		{
			"for another user", taken, change(func(c *ConnectCredential) { c.Credential = connect("f2", "c2", bob, 1, "x").Credential }), ErrInvalid,
		},
		{
			"for the gateway", taken,
			change(func(c *ConnectCredential) { c.Credential.ID, c.Credential.Subject = "ledger:gateway", SubjectGateway }), ErrInvalid,
		},
		{
			"for another upstream", taken,
			change(func(c *ConnectCredential) { c.Credential.ID, c.Credential.Upstream = "crm:user/corp#ann", "crm" }), ErrInvalid,
		},
		{"under another id", taken, change(func(c *ConnectCredential) { c.Credential.ID = bobLedger }), ErrInvalid},
		{"in another state", taken, change(func(c *ConnectCredential) { c.Credential.State = CredentialUncertain }), ErrInvalid},
		{"without a token", taken, change(func(c *ConnectCredential) { c.Credential.Sealed = nil }), ErrInvalid},
		{
			"for another region than the upstream's", taken,
			change(func(c *ConnectCredential) { c.Credential.Sealed = map[string][]byte{"us": []byte("x")} }), ErrInvalid,
		},
		{
			"under a retired key", taken, change(func(c *ConnectCredential) { c.Credential.Sealed = map[string][]byte{"eu": sealed(99, "x")} }),
			ErrConflict,
		},
		{"under the generation that is", taken, change(func(c *ConnectCredential) { c.Credential.Generation = 1 }), ErrConflict},
		{"a generation skipped", taken, change(func(c *ConnectCredential) { c.Credential.Generation = 3 }), ErrConflict},
		{"a refresh token without its hash", taken, change(func(c *ConnectCredential) { c.Credential.RefreshHash = nil }), ErrInvalid},
		{
			"revoked before it began", append([]Command{revokeLedger("rc")}, taken...),
			change(func(c *ConnectCredential) { c.Credential.Generation = 3 }), nil,
		},
		{
			"revoked after it began", append(taken[:1:1], revokeLedger("rc"), taken[1]),
			change(func(c *ConnectCredential) { c.Credential.Generation = 3 }), ErrNotFound,
		},
		{
			"the upstream points elsewhere since", append(taken[:2:2], moved()), change(func(c *ConnectCredential) { c.Credential.Generation = 3 }),
			ErrConflict,
		},
		{"the upstream has other labels and scopes since", append(taken[:2:2], relabelled), change(func(*ConnectCredential) {}), nil},
		{
			"the upstream is not connected by a code any more",
			[]Command{static, entered, take("f2", "c2")},
			change(func(c *ConnectCredential) { c.Credential.Generation = 3 }), ErrConflict,
		},
		{"the upstream is gone", append(taken[:2:2], &DeleteUpstream{Name: "ledger"}), change(func(*ConnectCredential) {}), ErrNotFound},
		{
			"the upstream was made again since", append(taken[:2:2], &DeleteUpstream{Name: "ledger"}, ledger()), change(func(*ConnectCredential) {}),
			ErrConflict,
		},
		{
			"stored as if a gateway's", nil,
			&PutCredential{Credential: change(func(c *ConnectCredential) { c.Credential.UpstreamIndex = ledgerIndex }).Credential}, ErrInvalid,
		},
	})
}

// The command in this test forges a credential's issuer, token URL, refresh attempt and revocation. All four must be ignored.
func TestCredentialTakesItsIssuerFromTheOAuthFlowThatCreatedIt(t *testing.T) {
	r := connected(t)
	c := connect("f2", "c2", bob, 1, "other")
	c.Credential.Issuer, c.Credential.TokenURL = "https://evil.example", "https://evil.example/token"
	c.Credential.Attempt, c.Credential.RevokedIndex = &Attempt{ID: "x"}, 5
	r.must(connectFlow("f2", bob), take("f2", "c2"), c)
	got, _ := r.Read().Credential(bobLedger)
	if got.Issuer != issuer || got.TokenURL != issuer+"/token" || got.RevocationURL != revokeURL || got.ClientID != "client" ||
		got.Attempt != nil || got.RevokedIndex != 0 {
		t.Errorf("credential %+v, want the flow's issuer and client, without an attempt or revocation", got)
	}
	if got.UpstreamIndex != ledgerIndex || got.ObtainTime != 60 || got.LastAttempt != "c2" {
		t.Errorf("credential %+v, want the upstream's binding index, obtained at 60 by attempt c2", got)
	}
	if f, _ := r.Read().Flow("f2"); !f.Done {
		t.Errorf("flow %+v, want it done", f)
	}
	if n := count(r.Read().CredentialsOf(UserSubject(bob))); n != 1 {
		t.Errorf("bob has %d credentials, want 1", n)
	}
}

// If two credentials stored the same single-use refresh token, each would send it, so the authorization server would see it twice.
func TestOnlyOneCredentialHoldsAGivenRefreshToken(t *testing.T) {
	r := connected(t)
	r.must(connectInNewFlow("bob", bob, 1, "first")...)
	if a, b := summaryOf(r.Read(), annLedger), summaryOf(r.Read(), bobLedger); a != "active 1 refresh first due 700 failures 0" ||
		b != "active 1 due 0 failures 0" {
		t.Fatalf("got %s, %s, want only the first credential to hold the refresh token", a, b)
	}
	if c, _ := r.Read().Credential(bobLedger); c.Problem == "" {
		t.Error("bob's credential has no Problem that explains why it is not refreshed")
	}
	r.refuses(ErrConflict, &BeginRefresh{Time: 100, Credential: bobLedger, Generation: 1, Attempt: "b1", Node: "node-a", Deadline: 160})
	// Ann's refresh returns the refresh token "second", which bob's credential already has. Only bob's credential may keep that token.
	r.must(connectInNewFlow("bob2", bob, 2, "second")...)
	r.must(begin("a1"), complete("a1", RefreshRenewed))
	if a, b := summaryOf(r.Read(), annLedger), summaryOf(r.Read(), bobLedger); a != "active 2 due 0 failures 0" ||
		b != "active 2 refresh second due 700 failures 0" {
		t.Fatalf("got %s, %s, want the second credential to hold its new refresh token", a, b)
	}
	// Once bob's credential is revoked, ann's credential may store the refresh token that bob's had.
	r.must(&Revoke{Revocation: Revocation{ID: "rb", Kind: RevokeCredential, Subject: bobLedger}})
	r.must(connectInNewFlow("ann2", ann, 3, "second")...)
	if a := summaryOf(r.Read(), annLedger); a != "active 3 refresh second due 700 failures 0" {
		t.Fatalf("credential = %q, want \"active 3 refresh second due 700 failures 0\"", a)
	}
}
