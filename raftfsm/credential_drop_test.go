package raftfsm

import "testing"

// moved returns a command that changes the URL of the upstream "ledger" to another host.
func moved() *PutUpstream {
	c := ledger()
	c.Upstream.URL = "https://elsewhere.example/mcp"
	return c
}

// An edit of an upstream must discard users' credentials if it changes where their tokens are sent, or the OAuth client that uses them.
// Every other edit must keep the credentials.
func TestUpstreamEditDropsUserTokensOnlyIfTheirDestinationOrOAuthClientChanges(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*Upstream)
		binds  bool
	}{
		"nothing":       {func(*Upstream) {}, false},
		"labels":        {func(u *Upstream) { u.Labels = map[string]string{"a": "b"} }, false},
		"scopes":        {func(u *Upstream) { u.Scopes = []string{"more"} }, false},
		"regions":       {func(u *Upstream) { u.Regions = nil }, false},
		"reuse":         {func(u *Upstream) { u.Reuse = "strict" }, false},
		"timeout":       {func(u *Upstream) { u.TimeoutMillis = 5 }, false},
		"client secret": {func(u *Upstream) { u.ClientSecret, u.SecretGeneration = sealed(controlKey, "s"), 1 }, false},
		"url":           {func(u *Upstream) { u.URL = "https://elsewhere.example/mcp" }, true},
		"insecure":      {func(u *Upstream) { u.Insecure = true }, true},
		"grant":         {func(u *Upstream) { u.Grant = GrantClientCredentials }, true},
		"issuer":        {func(u *Upstream) { u.Issuer = "https://elsewhere.example" }, true},
		"token url":     {func(u *Upstream) { u.TokenURL = "https://elsewhere.example/token" }, true},
		"client":        {func(u *Upstream) { u.ClientID = "another" }, true},
		"resource":      {func(u *Upstream) { u.Resource = "https://elsewhere.example" }, true},
		"no resource":   {func(u *Upstream) { u.OmitResource = true }, true},
	} {
		t.Run(name, func(t *testing.T) {
			r := connected(t)
			r.must(begin("a1"))
			put := ledger()
			c.change(&put.Upstream)
			r.must(put)
			v := r.Read()
			u, _ := v.Upstream("ledger")
			want, revocations := "active 1 refresh first attempt a1 due 160 failures 0", 0
			if c.binds {
				want, revocations = "empty 2 due 0 failures 0", 1
			}
			if got := summaryOf(v, annLedger); got != want || count(v.PendingTokenRevocations()) != revocations ||
				(u.BindingIndex == ledgerIndex) == c.binds {
				t.Fatalf("credential = %q, want %q; %d pending revocations; BindingIndex %d",
					got, want, count(v.PendingTokenRevocations()), u.BindingIndex)
			}
			for d := range v.PendingTokenRevocations() {
				if s, ok := v.Secret(d.ID); !ok || string(s.Sealed[6:]) != "first" || s.Generation != d.Generation || d.RevocationURL != revokeURL ||
					d.ClientID != "client" || d.Issuer != issuer {
					t.Errorf("pending revocation = %+v with secret %+v, want the first refresh token with its client and issuer", d, s)
				}
			}
		})
	}
}
