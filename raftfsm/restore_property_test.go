package raftfsm

import (
	"bytes"
	"fmt"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/sallyport-gateway/sallyport/raftfsm/internal/store"
)

// resealing fakes the re-encryption of a backup's secrets with the current cluster's keys, and records which secrets it was asked for.
type resealing struct {
	current View
	asked   map[string][]byte
}

func (r *resealing) reseal(v SealedValue) (map[string][]byte, error) {
	place := v.Place
	r.asked[fmt.Sprint(place, " ", v.Binding.ID, " ", v.Slot, " ", v.Binding.Generation)] = v.Sealed
	under := func(keyring string) []byte {
		k, ok := r.current.Keyring(keyring)
		if !ok {
			return nil
		}
		return sealed(k.Primary, "again")
	}
	if place == SealedHashKey {
		return map[string][]byte{"": under(KeyringSession)}, nil
	}
	if place == SealedClientSecret || place == SealedSecret || place == SealedRetiredSecret {
		return map[string][]byte{"": under(KeyringControl)}, nil
	}
	return map[string][]byte{"eu": under(KeyringData("eu")), "us": under(KeyringData("us"))}, nil
}

// mergedBy restores a backup into the current state, checks the invariants that every restore must keep, and returns the result.
func mergedBy(t *rapid.T, tb testing.TB, current, archive *replica, keep bool) *replica {
	t.Helper()
	r := &resealing{current: current.Read(), asked: map[string][]byte{}}
	now := timeAt(max(current.Applied(), archive.Applied()) + 1)
	snapshot, err := Merge(current.State, archive.State, MergeOptions{KeepTokens: keep, Time: now, Reseal: r.reseal})
	if err != nil {
		t.Fatal(err)
	}
	m := restored(tb, written(tb, snapshot))
	before := current.Read()
	old := archive.Read()
	after := m.Read()
	if after.index != snapshot.Index() || after.index <= before.index {
		t.Fatalf("merged index = %d, snapshot index = %d; want them equal and above the current %d", after.index, snapshot.Index(), before.index)
	}
	checkKept(t, before, old, after)
	checkRestored(t, before, old, after)
	checkIndexes(t, after)
	checkPeopleMerged(t, before, old, after)
	(&history{t: t}).checkSecrets(after)
	(&history{t: t}).checkAccountKinds(after)
	for c := range old.Credentials() {
		if now, ok := after.Credential(c.ID); ok && holdsToken(now) && !isHeld(before, now) {
			for region, value := range c.Sealed {
				if !bytes.Equal(r.asked[fmt.Sprint(SealedCredential, " ", c.ID, " ", region, " ", c.Generation)], value) {
					t.Fatalf("the copy of credential %s for %s was not sealed again", c.ID, region)
				}
			}
		}
	}
	return m
}

// isHeld reports whether a user's credential after a restore is the one that the cluster already had, and not the backup's.
func isHeld(before View, c *Credential) bool {
	was, ok := before.Credential(c.ID)
	return ok && !c.Shared() && was.CreateIndex == c.CreateIndex && (was.State != CredentialEmpty || c.State == CredentialEmpty)
}

// checkKept checks that a restore has preserved the cluster's own identity, members and revocations.
func checkKept(t *rapid.T, before, old, after View) {
	t.Helper()
	was, _ := before.Cluster()
	is, _ := after.Cluster()
	if is.Incarnation <= was.Incarnation || is.ID != was.ID || !bytes.Equal(is.CAKey, was.CAKey) || is.CAGeneration != was.CAGeneration {
		t.Fatalf("cluster after the merge = %+v, want %+v with a higher incarnation", is, was)
	}
	for n := range before.Nodes() {
		if now, ok := after.Node(n.ID); !ok || *now.meta() != n.Meta || now.RemovedIndex != n.RemovedIndex {
			t.Fatalf("node after the merge = %+v, want it unchanged: %+v", now, n)
		}
	}
	for n := range after.Nodes() {
		if _, known := before.Node(n.ID); !known && !n.Removed() {
			t.Fatalf("the merge added node %s from the archive as a member", n.ID)
		}
	}
	for n := range old.Nodes() {
		if now, ok := after.Node(n.ID); n.Removed() && !ok {
			t.Fatalf("the merge lost the record of the removed node %s: %+v", n.ID, now)
		}
	}
	for k := range before.Keyrings() {
		now, ok := after.Keyring(k.Name)
		if !ok || fmt.Sprint(*now) != fmt.Sprint(*k) {
			t.Fatalf("keyring after the merge = %+v, want it unchanged: %+v", now, k)
		}
	}
	for _, v := range []View{before, old} {
		for j := range v.JoinTokens() {
			if now, ok := after.JoinToken(j.ID); j.UsedIndex != 0 && (!ok || now.UsedIndex == 0) {
				t.Fatalf("the used join token %+v is missing or unused after the merge: %+v", now, j)
			}
		}
		for r := range v.RevocationsAfter(0) {
			if now, ok := after.Revocation(r.ID); !ok || now.Subject != r.Subject {
				t.Fatalf("revocation %+v is gone: %+v", r, now)
			}
		}
	}
	for j := range after.JoinTokens() {
		if _, known := before.JoinToken(j.ID); !known && j.UsedIndex == 0 {
			t.Fatalf("the merge added the unused join token %+v from the archive", j)
		}
	}
	for a := range before.AdminTokens() {
		if now, ok := after.AdminToken(a.ID); !ok || fmt.Sprint(*now) != fmt.Sprint(*a) {
			t.Fatalf("admin token after the merge = %+v, want it unchanged: %+v", now, a)
		}
	}
	if a, b := count(store.All(before.db, tableRequests)), count(store.All(after.db, tableRequests)); a != b {
		t.Fatalf("%d remembered requests after the merge, want %d as before", b, a)
	}
}

// checkPeopleMerged checks the users' records after a restore, and that the backup has brought back no session or single-use value.
func checkPeopleMerged(t *rapid.T, before, old, after View) {
	t.Helper()
	for s := range after.Sessions() {
		if _, ok := before.SessionByHash(s.Hash); !ok {
			t.Fatalf("the merge restored the session %+v", s)
		}
	}
	for f := range after.Flows() {
		if was, ok := before.Flow(f.ID); !ok || was.Meta != f.Meta {
			t.Fatalf("the merge restored the flow %+v", f)
		}
	}
	for c := range after.Credentials() {
		was, _ := before.Credential(c.ID)
		switch {
		case len(c.RefreshHash) == 0:
		case !isHeld(before, c), c.Aside != nil && was.Attempt != nil && was.Repeatable:
			if c.Attempt != nil || !after.MayBeSpent(c) {
				t.Fatalf("the refresh token of the restored credential %+v is trusted", c)
			}
		case tokenOf(before, was) != tokenOf(after, c) || fmt.Sprint(was.Attempt) != fmt.Sprint(c.Attempt):
			t.Fatalf("the merge changed the refresh token or attempt of %+v to %+v", was, c)
		}
	}
	for c := range before.Credentials() {
		if then, ok := old.Credential(c.ID); ok && then.State == CredentialActive && then.ObtainTime > c.ObtainTime {
			// Skip a credential of which the backup has a newer version, because the restore may replace it.
			continue
		}
		if u, ok := after.User(c.User()); ok && u.RevokedIndex == after.index {
			// The restore itself revoked this user, so their credential need not survive.
			continue
		}
		_, hasUser := before.User(c.User())
		if (hasUser || c.IsSharedAccount()) && c.IsAccount() && c.State == CredentialActive && c.Attempt == nil && len(c.Sealed) > 0 {
			if state := after.state(c.ID); state == "" || state == CredentialEmpty {
				t.Fatalf("the merge destroyed the account %+v", c)
			}
		}
	}
	for d := range before.PendingTokenRevocations() {
		was, _ := before.Secret(d.ID)
		if now, ok := after.Secret(d.ID); !ok || !bytes.Equal(now.Sealed, was.Sealed) {
			t.Fatalf("the merge changed the secret of the pending revocation %+v to %+v", d, now)
		}
	}
	for _, v := range []View{before, old} {
		for u := range v.Users() {
			known, _ := v.IdentityProvider(u.IdP)
			now, there := after.IdentityProvider(u.IdP)
			same := known != nil && there && known.Issuer == now.Issuer
			_, archived := old.User(u.ID)
			merged, ok := after.User(u.ID)
			if hasWoken := ok && there && wasSetAside(before, now, merged); ok != (same || archived || hasWoken) {
				t.Fatalf("user %s (provider %+v, in the archive %+v) exists after the merge = %v, want the opposite", u.ID, known, now, ok)
			}
		}
	}
	for p := range old.IdentityProviders() {
		if now, ok := after.IdentityProvider(p.Name); !ok || now.Issuer != p.Issuer || now.SecretGeneration != p.SecretGeneration ||
			now.ModifyIndex != after.index {
			t.Fatalf("restored identity provider = %+v, want the archive's %+v", now, p)
		}
	}
	for _, v := range []View{before, old} {
		for r := range v.Registrations() {
			now, _ := after.Registration(r.Issuer)
			if _, isRetired := after.Registration(RetiredRegistration(r.Issuer, r.ClientID)); !isRetired && now.ClientID != r.ClientID {
				t.Fatalf("the merge lost the registration %+v", r)
			}
		}
	}
	if a, b := count(old.IdentityProviders()), count(after.IdentityProviders()); a != b {
		t.Fatalf("%d identity providers were restored, want the archive's %d", b, a)
	}
	was, had := old.Settings()
	if now, has := after.Settings(); had != has || (had && now.PublicURL != was.PublicURL) {
		t.Fatalf("restored settings = %+v, want the archive's %+v", now, was)
	}
	for x := range old.GatewayTokens() {
		if now, ok := after.GatewayToken(x.ID); ok && now.ModifyIndex == after.index && now.User != x.User {
			t.Fatalf("restored token = %+v, want the user of the archive's %+v", now, x)
		}
	}
}

func (n *Node) meta() *Meta { return &n.Meta }

// checkRestored checks the records that a restore takes from the backup, such as agents, upstreams and policies.
func checkRestored(t *rapid.T, before, old, after View) {
	t.Helper()
	if a, b := count(old.Agents()), count(after.Agents()); a != b {
		t.Fatalf("%d agents were restored, want the archive's %d", b, a)
	}
	for u := range old.Upstreams() {
		if now, ok := after.Upstream(u.Name); !ok || now.ModifyIndex != after.index ||
			(len(now.ClientSecret) == 0) != (len(u.ClientSecret) == 0) {
			t.Fatalf("restored upstream = %+v, want the archive's %+v", now, u)
		}
	}
	for p := range old.Policies() {
		if now, ok := after.Policy(p.Name); !ok || now.Cedar != p.Cedar || now.ModifyIndex != after.index {
			t.Fatalf("restored policy = %+v, want the archive's %+v", now, p)
		}
	}
	for r := range old.Redactions() {
		if now, ok := after.Redaction(r.Name); !ok || !slices.Equal(now.Fields, r.Fields) || now.ModifyIndex != after.index {
			t.Fatalf("restored redaction = %+v, want the archive's %+v", now, r)
		}
	}
	declared := func(v View) int { return count(v.Upstreams()) + count(v.Policies()) + count(v.Redactions()) }
	if a, b := declared(old), declared(after); a != b {
		t.Fatalf("%d upstreams, policies and redactions were restored, want the archive's %d", b, a)
	}
	for c := range old.Credentials() {
		now, ok := after.Credential(c.ID)
		if _, hasUpstream := old.Upstream(c.Upstream); !hasUpstream || (ok && isHeld(before, now)) {
			continue
		}
		was, _ := old.Upstream(c.Upstream)
		u, _ := after.Upstream(c.Upstream)
		if !ok || (c.Shared() && (c.UpstreamIndex == was.ModifyIndex) != (now.UpstreamIndex == u.ModifyIndex)) {
			t.Fatalf("restored credential = %+v, want it bound to its upstream like the archive's %+v", now, c)
		}
		if !c.Shared() && (c.UpstreamIndex == was.BindingIndex) != (now.UpstreamIndex == u.BindingIndex) {
			t.Fatalf("restored credential %+v of %+v, want it bound to its upstream like the archive's %+v of %+v", now, u, c, was)
		}
		if holdsToken(now) && now.Generation != c.Generation {
			t.Fatalf("credential %s has generation %d, but its value was sealed for %d", c.ID, now.Generation, c.Generation)
		}
	}
	for c := range before.Credentials() {
		// If a restore removes a credential's token, it must increase the credential's Generation. The check skips a credential that was taken
		// from the backup and then revoked, because its Generation is based on the backup's.
		archived, isArchived := old.Credential(c.ID)
		isReplaced := isArchived && holdsToken(archived) && c.State == CredentialEmpty && after.state(c.ID) == CredentialRevoked
		if now, ok := after.Credential(c.ID); ok && !holdsToken(now) && !isHeld(before, now) && !isReplaced && now.Generation <= c.Generation {
			t.Fatalf("the emptied credential %+v has no higher generation than %+v", now, c)
		}
		if _, has := old.Upstream(c.Upstream); has && c.State == CredentialRevoked && after.state(c.ID) != CredentialRevoked {
			t.Fatalf("the revoked credential %s is %q after the merge, want revoked", c.ID, after.state(c.ID))
		}
	}
	for c := range after.Credentials() {
		if isHeld(before, c) {
			continue
		}
		for r := range before.RevocationsAfter(0) {
			if _, known := old.Revocation(r.ID); !known && !r.Superseded && r.Kind == RevokeCredential && r.Subject == c.ID &&
				c.State != CredentialRevoked {
				t.Fatalf("credential %+v is not revoked despite the later revocation %+v", c, r)
			}
		}
		for region := range c.Sealed {
			if u, ok := after.Upstream(c.Upstream); (ok && !mayOpen(u.Regions, region)) || !holdsToken(c) {
				t.Fatalf("credential %+v has a copy for %s, which it must not have", c, region)
			}
		}
	}
}

func (v View) state(credential string) CredentialState {
	c, ok := v.Credential(credential)
	if !ok {
		return ""
	}
	return c.State
}

// checkIndexes checks that no record names a Raft log index beyond the state's own, which would make it seem newer than later writes.
func checkIndexes(t *rapid.T, v View) {
	t.Helper()
	check := func(what string, indexes ...uint64) {
		for _, i := range indexes {
			if i > v.index {
				t.Fatalf("%s has index %d, above the state's %d", what, i, v.index)
			}
		}
	}
	for r := range v.Agents() {
		check("agent "+r.Name, r.CreateIndex, r.ModifyIndex, r.RevokedIndex)
	}
	for r := range v.GatewayTokens() {
		check("token "+r.ID, r.CreateIndex, r.ModifyIndex, r.RevokedIndex)
	}
	for r := range v.AdminTokens() {
		check("token "+r.ID, r.CreateIndex, r.ModifyIndex, r.RevokedIndex)
	}
	for r := range v.Upstreams() {
		check("upstream "+r.Name, r.CreateIndex, r.ModifyIndex, r.BindingIndex)
	}
	for r := range v.Credentials() {
		check("credential "+r.ID, r.CreateIndex, r.ModifyIndex, r.RevokedIndex, r.UpstreamIndex)
	}
	for r := range v.Nodes() {
		check("node "+r.ID, r.CreateIndex, r.ModifyIndex, r.RemovedIndex)
	}
	for r := range v.JoinTokens() {
		check("join token "+r.ID, r.CreateIndex, r.ModifyIndex, r.UsedIndex)
	}
	for r := range v.Users() {
		check("user "+r.ID, r.CreateIndex, r.ModifyIndex)
	}
	for r := range v.IdentityProviders() {
		check("identity provider "+r.Name, r.CreateIndex, r.ModifyIndex)
	}
	for r := range v.Registrations() {
		check("registration "+r.Issuer, r.CreateIndex, r.ModifyIndex)
	}
	for r := range v.Secrets() {
		check("secret "+r.ID, r.ModifyIndex)
	}
	for r := range v.PendingTokenRevocations() {
		check("pending revocation "+r.ID, r.CreateIndex, r.ModifyIndex)
	}
	byIndex := 0
	for r := range v.RevocationsAfter(0) {
		check("revocation "+r.ID, r.CreateIndex, r.ModifyIndex)
		byIndex++
	}
	if n := count(store.All(v.db, tableRevocations)); n != byIndex {
		t.Fatalf("of %d revocations only %d have a unique index", n, byIndex)
	}
}

// Access that is refused before a restore is refused after it, whatever has happened since the backup, and also after later commands.
func TestRestoreIntoTheSameClusterNeverRevivesRevokedAccess_Long(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		h := newHistory(rt, t, "c1", Level)
		h.grow(0, 40)
		archive := restored(t, snapshotOf(t, h.state.State))
		h.grow(0, 40)
		for range rapid.IntRange(1, 2).Draw(rt, "restores") {
			keep := rapid.Bool().Draw(rt, "keep tokens")
			before, old := h.state.Read(), archive.Read()
			h.state = mergedBy(rt, t, h.state, archive, keep)
			after := h.state.Read()
			for x := range after.GatewayTokens() {
				was, ok := before.GatewayTokenByHash(x.Hash)
				if valid(after, x) && (!keep || !ok || !valid(before, was) || h.dead[fmt.Sprint(x.ID, " ", x.CreateIndex)]) {
					rt.Fatalf("the merge made token %+v valid; before it was %+v", x, was)
				}
			}
			for x := range old.GatewayTokens() {
				was, ok := before.GatewayToken(x.ID)
				now, _ := after.GatewayToken(x.ID)
				good := ok && valid(old, x) && valid(before, was) && was.CreateIndex == x.CreateIndex
				if good && keep && (now == nil || !valid(after, now)) {
					rt.Fatalf("the valid token %+v became invalid although tokens are kept: %+v", x, now)
				}
			}
			if keep {
				checkWorkingTokensKept(rt, before, old, after)
			}
			for x := range before.Agents() {
				for _, role := range []string{"role1", "role2"} {
					if after.HasRole(x.Name, role) && !before.HasRole(x.Name, role) {
						rt.Fatalf("the merge gave agent %s the role %s", x.Name, role)
					}
				}
			}
			for x := range after.AdminTokens() {
				if was, ok := before.AdminToken(x.ID); x.RevokedIndex == 0 && (!ok || was.RevokedIndex != 0) {
					rt.Fatalf("the merge made token %+v valid; before it was %+v", x, was)
				}
			}
			h.grow(0, 20)
		}
	})
}

// checkWorkingTokensKept checks the valid tokens that were issued after the backup. They must survive the restore, unless the backup lacks
// something that they depend on, such as their agent or their user's identity provider.
func checkWorkingTokensKept(t *rapid.T, before, old, after View) {
	now := timeAt(after.index)
	for x := range before.GatewayTokens() {
		if x.CreateIndex <= old.index || before.CheckGatewayToken(x, now) != nil {
			continue
		}
		agent, _ := before.Agent(x.Agent)
		want := agent.CreateIndex <= old.index
		if x.SelfIssued {
			want = want && !endsSelfIssued(after, x) && now < x.CreateTime+old.AgentOrEmpty(x.Agent).SelfServiceMillis
		}
		if p, hasUser := before.IdentityProvider(providerName(x.User)); hasUser {
			then, ok := old.IdentityProvider(p.Name)
			want = want && ok && p.sharesIssuerWith(then)
		}
		if u, ok := after.User(x.User); ok && u.RevokedIndex == after.index {
			// The restore itself revoked this user, so their token need not work.
			continue
		}
		kept, ok := after.GatewayTokenByHash(x.Hash)
		if works := ok && after.CheckGatewayToken(kept, now) == nil; works != want {
			t.Fatalf("token %+v works after the restore = %v, want %v", x, works, want)
		}
	}
}

func TestRestoreIntoAnotherClusterKeepsRevocationsFromBothClusters_Long(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		there, here := newHistory(rt, t, "c0", Level), newHistory(rt, t, "c1", Level)
		there.grow(0, 40)
		here.grow(0, 20)
		// Upgrade the target cluster first, because a cluster refuses a backup from a higher compatibility level.
		here.raiseTo(there.state.Read().LevelInUse())
		keep := rapid.Bool().Draw(rt, "keep tokens")
		before, old := here.state.Read(), there.state.Read()
		here.state = mergedBy(rt, t, here.state, there.state, keep)
		after := here.state.Read()
		for x := range after.GatewayTokens() {
			was, _ := old.GatewayToken(x.ID)
			known, revoked := before.GatewayTokenByHash(x.Hash)
			refused := (revoked && !valid(before, known)) || endsSelfIssued(after, x)
			if a, ok := before.Agent(x.Agent); ok && a.RevokedIndex != 0 {
				refused = true
			}
			if u, ok := before.User(x.User); ok && (u.Disabled || u.RevokedIndex != 0) {
				refused = true
			}
			if u, ok := after.User(x.User); ok {
				// The token must also be refused if SCIM had deactivated its user in the target cluster.
				a, isBarred := before.SCIMUser(u.BarredBy)
				// The backup may show that the user was revoked and has not signed in since. If the restore applies that revocation to the target
				// cluster, the user's token must be refused too.
				then, isArchived := old.User(x.User)
				isRepeated := isArchived && then.RevokedIndex > then.GrantIndex && u.RevokedIndex == after.index
				refused = refused || (isBarred && !a.Active) || isRepeated
			}
			for r := range before.RevocationsAfter(0) {
				_, both := old.Revocation(r.ID)
				ends := (r.Kind == RevokeToken && r.Subject == x.ID) || (r.Kind == RevokeAgent && r.Subject == x.Agent) || (r.Kind == RevokeUser &&
					r.Subject == x.User)
				refused = refused || (!both && !r.Superseded && ends)
			}
			switch good := keep && valid(old, was); {
			case valid(after, x) && (!good || refused):
				rt.Fatalf("token %+v is valid, want invalid; in the archive it is %+v, in this cluster %+v", x, was, known)
			case !valid(after, x) && good && !refused && (!revoked || (known.Agent == x.Agent && known.ID == x.ID)):
				rt.Fatalf("token %+v is invalid, want valid; in the archive it is %+v", x, was)
			}
		}
		here.foreign = true
		here.dead, here.admitted = map[string]bool{}, map[string]string{}
		here.grow(0, 20)
	})
}
