package raftfsm

import (
	"bytes"
	"fmt"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/sallyport-gateway/sallyport/raftfsm/internal/store"
)

// history is one run of a property test: the Raft log so far, the resulting state, and the bookkeeping for checking invariants.
type history struct {
	t       *rapid.T
	state   *replica
	entries [][]byte
	// dead is the set of tokens that have ever been invalid, and must therefore stay so. The map key is a token's id and CreateIndex, because
	// the id of a deleted token may be reused.
	dead map[string]bool
	// foreign is true once another cluster's backup has been restored. Used join tokens may then name nodes that this cluster does not have.
	foreign bool
	// admitted maps a join token's id and CreateIndex to the node that used it.
	admitted map[string]string
	// presented lists the attempts to send each refresh token, keyed by the identifier that the function tokenOf returns.
	presented map[string][]*presentation
}

// raiseTo raises the cluster's compatibility level, as finishing an upgrade does, unless the cluster already uses that level.
func (h *history) raiseTo(level uint16) {
	if level < Level12 || h.state.Read().UsesLevel(level) {
		return
	}
	if res := h.apply(NewRaiseLevel(timeAt(h.state.Applied()), level), RequestID{}); res.Err != nil {
		h.t.Fatalf("raise the level to %d: %v", level, res.Err)
	}
}

// newHistory creates the cluster for a run of a property test. Usually the cluster starts at the compatibility level in the parameter
// highest, as a new cluster does. Sometimes it starts lower, so that a random command can upgrade it.
func newHistory(t *rapid.T, tb testing.TB, cluster string, highest uint16) *history {
	h := &history{t: t, state: newReplica(tb), dead: map[string]bool{}, admitted: map[string]string{}, presented: map[string][]*presentation{}}
	c := founding()
	c.Time, c.Cluster.ID = timeAt(0), cluster
	c.Node = member("node1", RoleVoter, "eu")
	for i := range c.Keyrings {
		c.Keyrings[i].Wrapped = map[string][]byte{"node1": []byte("w")}
	}
	h.apply(c, RequestID{})
	if rapid.Bool().Draw(t, "peopled") {
		for _, c := range peopled() {
			if res := h.apply(c, RequestID{}); res.Err != nil {
				t.Fatalf("apply %T: %v", c, res.Err)
			}
		}
	}
	h.raiseTo(rapid.SampledFrom([]uint16{highest, highest, highest, Level12, OldestLevel}).Draw(t, "level"))
	if _, ok := h.state.Read().User("idp1#sub1"); ok && h.state.Read().UsesLevel(Level13) && rapid.Bool().Draw(t, "self-service") {
		h.beginSelfService()
	}
	if _, ok := h.state.Read().User("idp1#sub1"); ok && h.state.Read().UsesLevel(Level13) && rapid.Bool().Draw(t, "shared account") {
		h.shareUpstream()
	}
	return h
}

// grow applies random commands, and checks the invariants after each.
func (h *history) grow(least, most int) {
	for range rapid.IntRange(least, most).Draw(h.t, "commands") {
		before := h.state.Read()
		c, id := drawCommand(h.t, before)
		res := h.apply(c, id)
		h.check(before, h.state.Read(), c, res)
	}
}

func (h *history) apply(c Command, id RequestID) Result {
	data, err := Encode(c, id)
	if err != nil {
		h.t.Fatalf("encode %T: %v", c, err)
	}
	h.entries = append(h.entries, data)
	res, err := h.state.Apply(h.state.Applied()+1, data)
	if err != nil {
		h.t.Fatal(err)
	}
	return res
}

func (h *history) check(before, after View, c Command, res Result) {
	h.t.Helper()
	if res.Err != nil || res.Repeated {
		if !bytes.Equal(recordsOf(h.t, before), recordsOf(h.t, after)) {
			h.t.Fatalf("%T was refused (%v, repeated %v) but changed the state", c, res.Err, res.Repeated)
		}
	}
	h.checkNodes(before, after)
	h.checkTokens(before, after, c, res)
	h.checkSelfIssued(after)
	h.checkCredentials(before, after, c, res)
	h.checkKeyrings(before, after)
	h.checkCluster(before, after)
	h.checkRefresh(before, after, c, res)
	h.checkPeople(before, after, c)
	h.checkAccess(before, after, c)
	h.checkAccountKinds(after)
	h.checkSharedAccounts(before, after, c)
	h.checkSecrets(after)
	h.checkDue(after)
}

// recordsOf serializes a state for comparisons. It omits what even a refused command changes: the Raft log index, the remembered request
// ids and the log's history.
func recordsOf(t *rapid.T, v View) []byte {
	m, err := newCodec()
	if err != nil {
		t.Fatal(err)
	}
	tx := &txn{db: v.db.Fork()}
	removeEach(tx, tableRequests, store.All(v.db, tableRequests))
	removeEach(tx, tableHistory, store.All(v.db, tableHistory))
	var out bytes.Buffer
	if err := (&Snapshot{codec: m, view: tx.view()}).Write(&out); err != nil {
		t.Fatal(err)
	}
	return out.Bytes()
}

func (h *history) checkNodes(before, after View) {
	keys := map[string]string{}
	for n := range after.Nodes() {
		for _, key := range []string{string(n.KeyHash[:]), "wrap" + string(n.WrapKey)} {
			if other, taken := keys[key]; taken {
				h.t.Fatalf("nodes %s and %s have the same key", n.ID, other)
			}
			keys[key] = n.ID
		}
	}
	for old := range before.Nodes() {
		n, ok := after.Node(old.ID)
		if !ok || n.CreateIndex != old.CreateIndex || n.ModifyIndex < old.ModifyIndex {
			h.t.Fatalf("node %s was dropped or replaced: %+v, then %+v", old.ID, old, n)
		}
		if old.Removed() && n.RemovedIndex != old.RemovedIndex {
			h.t.Fatalf("the RemovedIndex of node %s changed from %d to %d", n.ID, old.RemovedIndex, n.RemovedIndex)
		}
	}
	for t := range after.JoinTokens() {
		name := fmt.Sprint(t.ID, " ", t.CreateIndex)
		if first := h.admitted[name]; first != "" && t.UsedBy != first {
			h.t.Fatalf("join token %s was used by %s and then by %q", t.ID, first, t.UsedBy)
		}
		h.admitted[name] = t.UsedBy
		if n, ok := after.Node(t.UsedBy); !h.foreign && t.UsedBy != "" && (!ok || n.CreateIndex != t.UsedIndex) {
			h.t.Fatalf("join token %s was used at %d, but the node is %+v", t.ID, t.UsedIndex, n)
		}
	}
	// A command may add at most one node, and must use up a join token to do so.
	if grown := count(after.Nodes()) - count(before.Nodes()); grown > 1 || (grown == 1 && countUsed(after) == countUsed(before)) {
		h.t.Fatalf("%d nodes were added while used join tokens went from %d to %d, want at most one node, with a token",
			grown, countUsed(before), countUsed(after))
	}
}

func countUsed(v View) (n int) {
	for t := range v.JoinTokens() {
		if t.UsedBy != "" {
			n++
		}
	}
	return n
}

// valid reports whether a token is unrevoked, and was created after the last revocation of its agent and of its user.
func valid(v View, t *GatewayToken) bool {
	if u, ok := v.User(t.User); t.User != "" && (!ok || u.Disabled || t.CreateIndex <= u.RevokedIndex) {
		return false
	}
	a, ok := v.Agent(t.Agent)
	return ok && t.RevokedIndex == 0 && t.CreateIndex > a.RevokedIndex
}

func (h *history) checkTokens(before, after View, c Command, res Result) {
	for t := range before.GatewayTokens() {
		name := fmt.Sprint(t.ID, " ", t.CreateIndex)
		now, ok := after.GatewayToken(t.ID)
		if !valid(before, t) || !ok || now.CreateIndex != t.CreateIndex || !valid(after, now) {
			h.dead[name] = true
		}
	}
	hashes := map[[32]byte]bool{}
	for t := range after.GatewayTokens() {
		if valid(after, t) && h.dead[fmt.Sprint(t.ID, " ", t.CreateIndex)] {
			h.t.Fatalf("token %s is valid again after %T", t.ID, c)
		}
		if _, both := after.AdminToken(t.ID); both || hashes[t.Hash] {
			h.t.Fatalf("token %s has a duplicate id or hash", t.ID)
		}
		hashes[t.Hash] = true
	}
	for t := range before.AdminTokens() {
		if now, ok := after.AdminToken(t.ID); ok && now.CreateIndex == t.CreateIndex && t.RevokedIndex != 0 && now.RevokedIndex == 0 {
			h.t.Fatalf("admin token %s is valid again after %T", t.ID, c)
		}
	}
	r, ok := c.(*Revoke)
	if !ok || res.Err != nil || res.Repeated {
		return
	}
	recorded, ok := after.Revocation(r.Revocation.ID)
	if !ok {
		h.t.Fatalf("revocation %s was not recorded", r.Revocation.ID)
	}
	if recorded.CreateIndex != after.index || recorded.Superseded {
		return
	}
	for t := range after.GatewayTokens() {
		if ((r.Revocation.Kind == RevokeAgent && t.Agent == r.Revocation.Subject) || (r.Revocation.Kind == RevokeToken &&
			t.ID == r.Revocation.Subject)) && valid(after, t) {
			h.t.Fatalf("token %s outlived the revocation %+v", t.ID, recorded)
		}
	}
}

func (h *history) checkCredentials(before, after View, c Command, res Result) {
	for old := range before.Credentials() {
		now, ok := after.Credential(old.ID)
		if !ok || now.CreateIndex != old.CreateIndex {
			continue
		}
		if now.Generation < old.Generation || now.RevokedIndex < old.RevokedIndex || now.UpstreamIndex < old.UpstreamIndex {
			h.t.Fatalf("the generation or an index of a credential decreased: %+v, then %+v", old, now)
		}
		_, granted := c.(*PutUpstream)
		_, connected := c.(*ConnectCredential)
		_, signedIn := c.(*PutSession)
		if old.State == CredentialRevoked && now.State != CredentialRevoked && !granted && !connected && !(signedIn && now.IsIdentity()) {
			h.t.Fatalf("%T must not reactivate a revoked credential", c)
		}
		if _, completed := c.(*CompleteRefresh); old.Generation == now.Generation && old.State != now.State && !completed &&
			(old.Aside == nil) == (now.Aside == nil) {
			h.t.Fatalf("credential %+v changed its state within a generation", now)
		}
	}
	for now := range after.Credentials() {
		if now.IsIdentity() {
			if len(now.Sealed) > 0 {
				h.t.Fatalf("an upstream would get the tokens of a sign-in: %+v", now)
			}
			continue
		}
		if now.Aside != nil || now.State == CredentialAside {
			if now.Aside == nil || now.State != CredentialAside || now.Attempt != nil || now.RefreshTime != 0 || len(now.Sealed) == 0 {
				h.t.Fatalf("credential %+v is only partly set aside after %T", now, c)
			}
			continue
		}
		u, ok := after.Upstream(now.Upstream)
		if !ok && now.State == CredentialRevoked && len(now.Sealed) == 0 {
			// A revoked credential may lack an upstream, because its record is kept when the upstream is removed from the configuration.
			continue
		}
		if !ok || holdsToken(now) != (len(now.Sealed) > 0) {
			h.t.Fatalf("credential %+v of upstream %+v has no upstream, or copies that do not match its state, after %T %+v", now, u, c, res)
		}
		for region := range now.Sealed {
			// A credential has an encrypted copy for each region that its upstream allows. After the regions are edited, a user's credential may
			// still have its older copies for other regions, because those are removed later.
			old, had := before.Credential(now.ID)
			if outlived := had && now.Subject != SubjectGateway && old.Generation == now.Generation && old.Sealed[region] != nil; !outlived &&
				!mayOpen(u.Regions, region) {
				h.t.Fatalf("credential %s has a copy for %s, outside its upstream's regions %v", now.ID, region, u.Regions)
			}
		}
	}
	for old := range before.Upstreams() {
		if now, ok := after.Upstream(old.Name); ok && now.CreateIndex == old.CreateIndex && now.SecretGeneration < old.SecretGeneration {
			h.t.Fatalf("the generation of a client secret decreased: %+v, then %+v", old, now)
		}
	}
}

func (h *history) checkKeyrings(before, after View) {
	for k := range after.Keyrings() {
		for id := range k.Wrapped {
			if n, ok := after.Node(id); !ok || n.Removed() || !MayHold(k.Name, n.Role, n.Region) {
				h.t.Fatalf("keyring %s is wrapped for node %s, which may not hold it: %+v", k.Name, id, n)
			}
		}
		for v := range after.SealedValues() {
			if key, ok := sealingKeyID(v.Sealed); ok && v.Keyring == k.Name && !hasKey(k.Keys, key) {
				h.t.Fatalf("a value is sealed with key %d, which keyring %s lacks: %+v", key, k.Name, k.Keys)
			}
		}
		old, ok := before.Keyring(k.Name)
		if !ok {
			continue
		}
		if k.ExposedIndex < old.ExposedIndex || k.KeysIndex < old.KeysIndex || k.CreateIndex != old.CreateIndex {
			h.t.Fatalf("an index of a keyring decreased or changed: %+v, then %+v", old, k)
		}
		for id := range old.Wrapped {
			if n, _ := after.Node(id); n.IsRetired && k.Name == KeyringSession {
				continue
			}
			if _, holds := k.Wrapped[id]; !holds && k.ExposedIndex != after.index {
				h.t.Fatalf("node %s lost keyring %s, but the keyring is not marked as exposed", id, k.Name)
			}
		}
		for _, key := range k.Keys {
			i := slices.IndexFunc(old.Keys, func(o KeyringKey) bool { return o.ID == key.ID })
			if (i < 0 && key.CreateIndex != after.index) || (i >= 0 && key.CreateIndex != old.Keys[i].CreateIndex) {
				h.t.Fatalf("key %+v of keyring %s has the wrong CreateIndex; the keys were %+v", key, k.Name, old.Keys)
			}
		}
	}
	for k := range before.Keyrings() {
		if _, ok := after.Keyring(k.Name); !ok {
			h.t.Fatalf("keyring %s is gone", k.Name)
		}
	}
}

func (h *history) checkCluster(before, after View) {
	old, ok := before.Cluster()
	now, still := after.Cluster()
	if !ok || !still || count(store.All(after.db, tableCluster)) != 1 {
		h.t.Fatal("the state does not have exactly one cluster record")
	}
	if now.CAGeneration < old.CAGeneration || now.Incarnation < old.Incarnation || len(now.CAKey) == 0 {
		h.t.Fatalf("the cluster lost its CA key, or its generation or incarnation decreased: %+v, then %+v", old, now)
	}
}

func TestReplicasReachTheSameStateFromTheSameLog(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		h := newHistory(rt, t, "c1", Level)
		h.grow(0, 40)
		middle := snapshotOf(t, h.state.State)
		taken := len(h.entries)
		h.grow(0, 40)
		want := snapshotOf(t, h.state.State)

		whole, rest := newReplica(t), restored(t, middle)
		for i, data := range h.entries {
			index := uint64(i + 1)
			// Only the leader does a dry run of each entry, so replicas would diverge if Try changed the state. Call it on one replica only.
			if err := whole.Try(data); err != nil {
				rt.Fatalf("the draft of entry %d: %v", index, err)
			}
			first, err := whole.Apply(index, data)
			if err != nil {
				rt.Fatal(err)
			}
			if i < taken {
				continue
			}
			second, err := rest.Apply(index, data)
			if err != nil || second.Index != first.Index || second.Repeated != first.Repeated || fmt.Sprint(second.Err) != fmt.Sprint(first.Err) {
				rt.Fatalf("entry %d: %+v on one replica, %+v (%v) on the other", index, first, second, err)
			}
		}
		if !bytes.Equal(snapshotOf(t, whole.State), want) {
			rt.Fatal("two replicas differ after the same log")
		}
		if !bytes.Equal(snapshotOf(t, rest.State), want) {
			rt.Fatalf("restoring a snapshot after %d of %d entries and applying the rest gives a different state", taken, len(h.entries))
		}
	})
}
