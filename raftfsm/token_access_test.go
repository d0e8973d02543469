package raftfsm

import (
	"fmt"
	"testing"
)

func TestStoringATokenRequiresAUniqueIDAndHash(t *testing.T) {
	admin := func(id string, h byte) *PutAdminToken {
		return &PutAdminToken{Time: 5, Token: AdminToken{ID: id, Role: "viewer", Hash: hashOf(h)}}
	}
	runAttempts(t, populated, []attempt{
		{"gateway", nil, token("t2", "FinanceAgent", 2), nil},
		{"gateway, id of another", nil, token("t1", "FinanceAgent", 2), ErrExists},
		{"gateway, id of an admin token", nil, token("a1", "FinanceAgent", 2), ErrExists},
		{"gateway, hash of another", nil, token("t2", "FinanceAgent", 1), ErrExists},
		{"gateway, no hash", nil, token("t2", "FinanceAgent", 0), ErrInvalid},
		{"gateway, no id", nil, token("", "FinanceAgent", 2), ErrInvalid},
		{"gateway, no such agent", nil, token("t2", "Nobody", 2), ErrNotFound},
		{"admin", nil, admin("a2", 8), nil},
		{"admin, id of another", nil, admin("a1", 8), ErrExists},
		{"admin, id of a gateway token", nil, admin("t1", 8), ErrExists},
		{"admin, hash of another", nil, admin("a2", 9), ErrExists},
		{"admin, no hash", nil, admin("a2", 0), ErrInvalid},
		{"admin, no role", nil, &PutAdminToken{Token: AdminToken{ID: "a2", Hash: hashOf(8)}}, ErrInvalid},
	})
}

func TestCredentialCommandsRefuseStaleOrInvalidWrites(t *testing.T) {
	put := func(change func(*Credential)) *PutCredential {
		c := Credential{
			ID: "crm:gateway", Upstream: "crm", Subject: SubjectGateway, Generation: 2, UpstreamIndex: 3, Sealed: regional("x"),
			State: CredentialActive,
		}
		change(&c)
		return &PutCredential{Credential: c}
	}
	upstream := func(change func(*PutUpstream)) *PutUpstream {
		c := &PutUpstream{Upstream: Upstream{Name: "crm", Grant: GrantStatic, Regions: []string{"eu"}}}
		c.Credential = &Credential{
			ID: "crm:gateway", Upstream: "crm", Subject: SubjectGateway, Generation: 2, State: CredentialActive, Sealed: regional("s2"),
		}
		change(c)
		return c
	}
	revoke := &Revoke{Revocation: Revocation{ID: "rc", Kind: RevokeCredential, Subject: "crm:gateway"}}
	runAttempts(t, populated, []attempt{
		{"next generation", nil, put(func(*Credential) {}), nil},
		{"same generation", nil, put(func(c *Credential) { c.Generation = 1 }), ErrConflict},
		{"generation skipped", nil, put(func(c *Credential) { c.Generation = 3 }), ErrConflict},
		{"generation zero", nil, put(func(c *Credential) { c.Generation = 0 }), ErrInvalid},
		{"of an earlier configuration", nil, put(func(c *Credential) { c.UpstreamIndex = 2 }), ErrConflict},
		{"unknown upstream", nil, put(func(c *Credential) { c.Upstream = "erp" }), ErrNotFound},
		{"another's id", nil, put(func(c *Credential) { c.Subject = "agent" }), ErrInvalid},
		{"as revoked", nil, put(func(c *Credential) { c.State = CredentialRevoked }), ErrInvalid},
		{"revoked meanwhile", []Command{revoke}, put(func(*Credential) {}), ErrConflict},
		{"obtained after it was revoked", []Command{revoke}, put(func(c *Credential) { c.Generation = 3 }), ErrConflict},
		{"sealed under a retired key", nil, put(func(c *Credential) { c.Sealed = map[string][]byte{"eu": sealed(99, "x")} }), ErrConflict},
		{"sealed for no region", nil, put(func(c *Credential) { c.Sealed = map[string][]byte{"": []byte("x")} }), ErrInvalid},
		{"an empty copy", nil, put(func(c *Credential) { c.Sealed = map[string][]byte{"eu": nil, "us": sealed(99, "x")} }), ErrInvalid},
		{"value replaced", nil, upstream(func(*PutUpstream) {}), nil},
		{"value replaced, same generation", nil, upstream(func(c *PutUpstream) { c.Credential.Generation = 1 }), ErrConflict},
		{"value replaced, last generation there is", nil, upstream(func(c *PutUpstream) { c.Credential.Generation = ^uint64(0) }), ErrConflict},
		{"value for another region than the upstream's", nil, upstream(func(c *PutUpstream) { c.Upstream.Regions = []string{"us"} }), ErrInvalid},
		{"value for another upstream", nil, upstream(func(c *PutUpstream) { c.Credential.Upstream = "erp" }), ErrInvalid},
		{"value for another subject", nil, upstream(func(c *PutUpstream) { c.Credential.Subject = "agent" }), ErrInvalid},
		{"value granted anew after a revocation", []Command{revoke}, upstream(func(c *PutUpstream) { c.Credential.Generation = 3 }), nil},
		{"upstream with NUL in its name", nil, &PutUpstream{Upstream: Upstream{Name: "crm\x00x"}}, ErrInvalid},
	})
}

func TestRevokeCommandAcceptsOnlyValidRevocations(t *testing.T) {
	revoke := func(id string, kind SubjectKind, subject string) *Revoke {
		return &Revoke{Time: 8, Revocation: Revocation{ID: id, Kind: kind, Subject: subject}}
	}
	runAttempts(t, populated, []attempt{
		{"agent", nil, revoke("r2", RevokeAgent, "FinanceAgent"), nil},
		{"admin token", nil, revoke("r2", RevokeToken, "a1"), nil},
		{"token, revoked before", nil, revoke("r2", RevokeToken, "t1"), nil},
		{"credential", nil, revoke("r2", RevokeCredential, "crm:gateway"), nil},
		{"the same again", nil, revoke("r1", RevokeToken, "t1"), nil},
		{"another subject under the id of the first", nil, revoke("r1", RevokeToken, "a1"), ErrInvalid},
		{"another kind under the id of the first", nil, revoke("r1", RevokeAgent, "t1"), ErrInvalid},
		{"no id", nil, revoke("", RevokeToken, "t1"), ErrInvalid},
		{"unknown kind", nil, revoke("r2", "planet", "mars"), ErrInvalid},
		{"unknown token", nil, revoke("r2", RevokeToken, "t9"), ErrNotFound},
		{"unknown agent", nil, revoke("r2", RevokeAgent, "Nobody"), ErrNotFound},
		{"unknown credential", nil, revoke("r2", RevokeCredential, "erp:gateway"), ErrNotFound},
		{"deleted agent", nil, &DeleteAgent{Name: "FinanceAgent", RevocationID: "r2"}, nil},
		{"deleted agent, without a revocation id", nil, &DeleteAgent{Name: "FinanceAgent"}, ErrInvalid},
		{"deleted agent, under the id of another revocation", nil, &DeleteAgent{Name: "FinanceAgent", RevocationID: "r1"}, ErrExists},
	})
}

func TestDelayedRevocationIsIgnoredIfAccessWasRevokedAndGrantedAgainSince(t *testing.T) {
	const agent, credential = "FinanceAgent", "crm:gateway"
	revokeAgent := func(id string) Command {
		return &Revoke{Revocation: Revocation{ID: id, Kind: RevokeAgent, Subject: agent}}
	}
	revokeCredential := &Revoke{Revocation: Revocation{ID: "early", Kind: RevokeCredential, Subject: credential}}
	value := func(generation uint64) Command {
		return &PutUpstream{
			Upstream: Upstream{Name: "crm", Grant: GrantStatic},
			Credential: &Credential{
				ID: credential, Upstream: "crm", Subject: SubjectGateway, Generation: generation, State: CredentialActive, Sealed: regional("v"),
			},
		}
	}
	remove := &DeleteAgent{Name: agent, RevocationID: "gone"}
	put := &PutAgent{Agent: Agent{Name: agent}}
	for _, c := range []struct {
		name     string
		since    []Command // commands that were committed without the revoking node's knowledge
		kind     SubjectKind
		subject  string
		want     bool
		noOrigin bool
	}{
		{"agent, nothing since", nil, RevokeAgent, agent, false, false},
		{"agent, changed since", []Command{put}, RevokeAgent, agent, false, false},
		{"agent, token since", []Command{token("t2", agent, 2)}, RevokeAgent, agent, false, false},
		{"agent, revoked since", []Command{revokeAgent("x")}, RevokeAgent, agent, false, false},
		{"agent, revoked and granted since", []Command{revokeAgent("x"), token("t2", agent, 2)}, RevokeAgent, agent, true, false},
		{
			"agent, revoked and admitted since",
			[]Command{revokeAgent("x"), &PutAgent{Agent: Agent{Name: agent}, Admit: true}},
			RevokeAgent, agent,
			true, false,
		},
		{"agent, granted and revoked since", []Command{token("t2", agent, 2), revokeAgent("x")}, RevokeAgent, agent, false, false},
		{
			"agent, revoked and granted since, origin not told", []Command{revokeAgent("x"), token("t2", agent, 2)}, RevokeAgent, agent, false, true,
		},
		{"agent, deleted and made again since", []Command{remove, put, token("t2", agent, 2)}, RevokeAgent, agent, true, false},
		{
			"agent, deleted, made again, revoked since",
			[]Command{remove, put, token("t2", agent, 2), revokeAgent("x")},
			RevokeAgent, agent, false,
			false,
		},
		{
			"agent, deleted and made again since, which was purged",
			[]Command{remove, put, token("t2", agent, 2), &Purge{RecordedBefore: 100}},
			RevokeAgent, agent, false, false,
		},
		{"agent, new since", []Command{&PutAgent{Agent: Agent{Name: "New"}}, token("t2", "New", 2)}, RevokeAgent, "New", false, false},
		{"credential, nothing since", nil, RevokeCredential, credential, false, false},
		{"credential, its upstream changed since", []Command{value(2)}, RevokeCredential, credential, false, false},
		{"credential, revoked since", []Command{revokeCredential}, RevokeCredential, credential, false, false},
		{"credential, revoked and granted since", []Command{revokeCredential, value(3)}, RevokeCredential, credential, true, false},
		{
			"credential, revoked and granted since, which was purged",
			[]Command{revokeCredential, value(3), &Purge{RecordedBefore: 100}},
			RevokeCredential, credential, true, false,
		},
		{
			"credential, deleted and made again since",
			[]Command{&DeleteUpstream{Name: "crm"}, value(1)},
			RevokeCredential, credential, false,
			false,
		},
		{"token", nil, RevokeToken, "t1", false, false},
		{"token, new since", []Command{token("t2", agent, 2)}, RevokeToken, "t2", false, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			r := populated(t)
			late := Revocation{ID: "late", Kind: c.kind, Subject: c.subject, Origin: "node-e", OriginIndex: r.Applied(), Superseded: !c.want}
			if c.noOrigin {
				late.OriginIndex = 0
			}
			r.must(c.since...)
			before := r.Read()
			r.must(&Revoke{Time: 9, Revocation: late})
			got, ok := r.Read().Revocation("late")
			if !ok || got.Superseded != c.want {
				t.Fatalf("recorded %v, superseded %v, want %v", ok, got.Superseded, c.want)
			}
			ends := ended(r.Read(), c.kind, c.subject)
			if was := ended(before, c.kind, c.subject); (c.want && fmt.Sprint(ends) != fmt.Sprint(was)) || (!c.want && ends != r.next) {
				t.Fatalf("access ended at index %d, previously %d; want superseded = %v", ends, was, c.want)
			}
		})
	}
}

// ended returns the Raft log index at which an agent, credential or token was last revoked, or 0.
func ended(v View, kind SubjectKind, id string) uint64 {
	switch kind {
	case RevokeAgent:
		if a, ok := v.Agent(id); ok {
			return a.RevokedIndex
		}
	case RevokeCredential:
		if c, ok := v.Credential(id); ok && (c.State == CredentialRevoked) == (len(c.Sealed) == 0) {
			return c.RevokedIndex
		}
	case RevokeToken:
		if t, ok := v.GatewayToken(id); ok {
			return t.RevokedIndex
		}
	}
	return 0
}

// The command PutUpstream must discard the fields RefreshHash, Attempt and RevokedIndex of the credential that it is given. It must set the
// upstream's BindingIndex only for the authorization code grant, and must not change it when the same upstream is stored again.
func TestStoringAStaticKeyUpstreamLeavesItsOAuthFieldsEmpty(t *testing.T) {
	r := populated(t)
	hash := hashOf(7)
	put := func(grant Grant, generation uint64) Upstream {
		t.Helper()
		c := &PutUpstream{Upstream: Upstream{Name: "crm", URL: "https://crm.example/mcp", Grant: grant}}
		if generation > 0 {
			c.Credential = &Credential{
				ID: "crm:gateway", Upstream: "crm", Subject: SubjectGateway, State: CredentialActive, Generation: generation, Sealed: regional("s"),
				RefreshHash: hash[:], Attempt: &Attempt{ID: "a", Node: "node-a"}, RevokedIndex: 3,
			}
		}
		r.must(c)
		u, _ := r.Read().Upstream("crm")
		return *u
	}
	if u := put(GrantStatic, 2); u.BindingIndex != 0 {
		t.Errorf("upstream %+v, want no BindingIndex for a static grant", u)
	}
	if c, _ := r.Read().Credential("crm:gateway"); c.RefreshHash != nil || c.Attempt != nil || c.RevokedIndex != 0 {
		t.Errorf("credential %+v, want no refresh token, attempt or revocation", c)
	}
	first := put(GrantAuthorizationCode, 0)
	if again := put(GrantAuthorizationCode, 0); first.BindingIndex != first.ModifyIndex || again.BindingIndex != first.BindingIndex {
		t.Errorf("BindingIndex = %d, then %d, want the first write's index both times", first.BindingIndex, again.BindingIndex)
	}
	if u := put(GrantNone, 0); u.BindingIndex != 0 {
		t.Errorf("upstream %+v, want no BindingIndex without a grant", u)
	}
}
