package raftfsm

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"testing"
)

func sum(b []byte) [32]byte { return sha256.Sum256(b) }

func TestNodeRoleAndRegionDecideWhichKeyringsItMayHold(t *testing.T) {
	for _, c := range []struct {
		keyring string
		role    NodeRole
		want    bool
	}{
		{KeyringControl, RoleVoter, true},
		{KeyringControl, RoleEdge, false},
		{KeyringControl, "", false},
		{KeyringSession, RoleVoter, true},
		{KeyringSession, RoleEdge, true},
		{KeyringData("eu"), RoleEdge, true},
		{KeyringData("us"), RoleEdge, false},
		{KeyringData("us"), RoleVoter, true},
	} {
		if got := MayHold(c.keyring, c.role, "eu"); got != c.want {
			t.Errorf("MayHold(%s, %q, eu) = %v, want %v", c.keyring, c.role, got, c.want)
		}
	}
}

func TestPutKeyringStoresOnlyValidKeyrings(t *testing.T) {
	with := func(k Keyring, change func(*Keyring)) *PutKeyring {
		change(&k)
		return &PutKeyring{Time: 20, Keyring: k}
	}
	expecting := func(c *PutKeyring, index uint64) *PutKeyring {
		c.Expect = &index
		return c
	}
	same := func(*Keyring) {}
	session := func() Keyring { return ring(KeyringSession, sessionKey, "node-a", "node-e") }
	control := func() Keyring { return ring(KeyringControl, controlKey, "node-a") }
	data := func() Keyring { return ring(KeyringData("eu"), euKey, "node-a", "node-e") }
	add := func(id uint32) func(*Keyring) {
		return func(k *Keyring) { k.Keys = append(k.Keys, KeyringKey{ID: id}) }
	}
	swap := func(id uint32) func(*Keyring) {
		return func(k *Keyring) { k.Keys, k.Primary = []KeyringKey{{ID: id}}, id }
	}
	upstream := &PutUpstream{
		Upstream: Upstream{Name: "crm", Grant: GrantStatic},
		Credential: &Credential{
			ID: "crm:gateway", Upstream: "crm", Subject: SubjectGateway, Generation: 1, State: CredentialActive,
			Sealed: map[string][]byte{"eu": sealed(euKey, "v")},
		},
	}
	demoted := func() *PutNode { return &PutNode{Node: member("node-a", RoleEdge, "eu")} }

	runAttempts(t, clustered, []attempt{
		{"the same", nil, with(session(), same), nil},
		{"as expected", nil, expecting(with(control(), same), 1), nil},
		{"not as expected", nil, expecting(with(session(), same), 1), ErrConflict},
		{"new", nil, with(ring(KeyringData("us"), 70, "node-a"), same), nil},
		{"new, as expected", nil, expecting(with(ring(KeyringData("us"), 70, "node-a"), same), 0), nil},
		{"without a name", nil, with(ring("", 70), same), ErrInvalid},
		{"without keys", nil, with(session(), func(k *Keyring) { k.Keys = nil }), ErrInvalid},
		{"without its primary", nil, with(session(), func(k *Keyring) { k.Primary = 9 }), ErrInvalid},
		{"with a key twice", nil, with(session(), add(sessionKey)), ErrInvalid},
		{"for an unknown node", nil, with(session(), func(k *Keyring) { k.Wrapped["node-x"] = []byte("w") }), ErrConflict},
		{"for a removed node", []Command{&RemoveNode{ID: "node-e"}}, with(session(), same), ErrConflict},
		{"control for an edge", nil, with(control(), func(k *Keyring) { k.Wrapped["node-e"] = []byte("w") }), ErrConflict},
		{"control for a voter that was demoted", []Command{demoted()}, with(control(), same), ErrConflict},
		{"another region's for an edge", nil, with(ring(KeyringData("us"), 70, "node-a", "node-e"), same), ErrConflict},
		{"an empty copy", nil, with(session(), func(k *Keyring) { k.Wrapped["node-a"] = nil }), ErrInvalid},
		{"a key more", nil, with(control(), add(50)), nil},
		{"session, losing the key of the gossip", nil, with(session(), swap(50)), ErrConflict},
		{"control, losing the key of the CA", nil, with(control(), swap(50)), ErrConflict},
		{"data, losing a key that nothing is under", nil, with(data(), swap(50)), nil},
		{"data, losing the key of a credential", []Command{upstream}, with(data(), swap(50)), ErrConflict},
		{"data, losing the key of a revoked credential", []Command{
			upstream, &Revoke{Revocation: Revocation{ID: "r", Kind: RevokeCredential, Subject: "crm:gateway"}},
		}, with(data(), swap(50)), nil},
		{
			"more than a record can have", nil, with(session(), func(k *Keyring) { k.Wrapped["node-a"] = make([]byte, maxKeyringBytes) }),
			ErrInvalid,
		},
	})
}

func TestKeyringRecordsWhenEachKeyWasAddedAndWhenItsKeysLastChanged(t *testing.T) {
	r := clustered(t)
	k := ring(KeyringSession, sessionKey, "node-a", "node-e")
	k.Keys[0].CreateIndex, k.Keys[0].CreateTime = 99, 7
	k.Keys = append(k.Keys, KeyringKey{ID: 50, CreateIndex: 99, CreateTime: 99})
	k.ExposedIndex, k.KeysIndex = 99, 99
	r.must(&PutKeyring{Time: 20, Keyring: k})
	added := r.next
	got, _ := r.Read().Keyring(KeyringSession)
	want := []KeyringKey{{ID: sessionKey, CreateIndex: 1, CreateTime: 7}, {ID: 50, CreateIndex: added, CreateTime: 20}}
	if got.Keys[0] != want[0] || got.Keys[1] != want[1] || got.ExposedIndex != 0 || got.KeysIndex != added || got.CreateIndex != 1 {
		t.Fatalf("keyring = %+v, want the keys %+v", got, want)
	}
	// KeysIndex is the Raft log index at which a keyring's keys last changed. Writing the same keys again must not advance it, but choosing
	// another primary key must. An attempt to backdate a key's CreateTime is ignored.
	again := *got
	again.Keys = []KeyringKey{want[0], {ID: 50, CreateTime: 3}}
	r.must(&PutKeyring{Time: 21, Keyring: again})
	if got, _ = r.Read().Keyring(KeyringSession); got.KeysIndex != added || got.Keys[1] != want[1] {
		t.Fatalf("got %+v, want KeysIndex and the history of the keys unchanged", got)
	}
	again.Primary = 50
	r.must(&PutKeyring{Time: 22, Keyring: again})
	if got, _ = r.Read().Keyring(KeyringSession); got.KeysIndex != r.next {
		t.Fatalf("keys changed at %d, want %d", got.KeysIndex, r.next)
	}
}

func TestKeyringStaysMarkedAsExposedAfterANodeLosesItsRightToIt(t *testing.T) {
	voters := func(t testing.TB) *replica {
		r := clustered(t)
		r.must(admit("voter", member("node-v", RoleVoter, "us"), KeyringControl, KeyringSession, KeyringData("eu")))
		r.must(&PutKeyring{Keyring: ring(KeyringData("us"), 70, "node-a", "node-v")})
		return r
	}
	eu, us := KeyringData("eu"), KeyringData("us")
	for _, c := range []struct {
		name    string
		do      Command
		node    string
		exposed []string
		keeps   []string
	}{
		{"demotion", &PutNode{Node: member("node-v", RoleEdge, "us")}, "node-v", []string{KeyringControl, eu}, []string{us, KeyringSession}},
		{"promotion", &PutNode{Node: member("node-e", RoleVoter, "eu")}, "node-e", nil, []string{eu, KeyringSession}},
		{"removal of a voter", &RemoveNode{ID: "node-v"}, "node-v", []string{KeyringControl, eu, us, KeyringSession}, nil},
		{"removal of an edge", &RemoveNode{ID: "node-e"}, "node-e", []string{eu, KeyringSession}, nil},
		{
			"left out of a keyring", &PutKeyring{Keyring: ring(us, 70, "node-a")}, "node-v",
			[]string{us},
			[]string{KeyringControl, eu, KeyringSession},
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			r := voters(t)
			r.must(c.do)
			exposed, keeps := []string{}, []string{}
			for k := range r.Read().Keyrings() {
				if k.ExposedIndex == r.next {
					exposed = append(exposed, k.Name)
				}
				if _, has := k.Wrapped[c.node]; has {
					keeps = append(keeps, k.Name)
				}
			}
			if fmt.Sprint(exposed) != fmt.Sprint(c.exposed) || fmt.Sprint(keeps) != fmt.Sprint(c.keeps) {
				t.Fatalf("exposed %v, want %v; %s keeps %v, want %v", exposed, c.exposed, c.node, keeps, c.keeps)
			}
			// A keyring is exposed once a node that knew its keys has lost the right to them. Adding a key must not clear that fact, because the
			// older keys still have to be rotated.
			for _, name := range exposed {
				k, _ := r.Read().Keyring(name)
				next := *k
				next.Keys = append([]KeyringKey{{ID: 80}}, k.Keys...)
				r.must(&PutKeyring{Keyring: next})
				if got, _ := r.Read().Keyring(name); got.ExposedIndex != k.ExposedIndex || got.Keys[0].CreateIndex <= got.ExposedIndex {
					t.Fatalf("keyring %s with a new key = %+v, want ExposedIndex unchanged and before the key", name, got)
				}
			}
		})
	}
}

func TestReencryptionReplacesASecretOnlyIfItHasNotChangedMeanwhile(t *testing.T) {
	secret, value := sealed(controlKey, "secret"), sealed(euKey, "value")
	fresh := func(t testing.TB) *replica {
		r := clustered(t)
		r.must(
			&PutKeyring{Keyring: ring(KeyringData("us"), 70, "node-a")},
			&PutUpstream{
				Upstream: Upstream{Name: "crm", Grant: GrantStatic, ClientSecret: secret, SecretGeneration: 1, Regions: []string{"eu", "us"}},
				Credential: &Credential{
					ID: "crm:gateway", Upstream: "crm", Subject: SubjectGateway, Generation: 1, State: CredentialActive,
					Sealed: map[string][]byte{"eu": value},
				},
			},
		)
		return r
	}
	ca, gossip := founding().Cluster.CAKey, founding().Cluster.GossipKeys[0].Sealed
	credential := func(slot string, generation uint64, old [32]byte, next []byte) *Reseal {
		return &Reseal{Place: SealedCredential, ID: "crm:gateway", Slot: slot, Old: old, New: next, Generation: generation}
	}
	absent := [32]byte{}
	usCopy := sealed(70, "value")
	gain := credential("us", 1, absent, usCopy)
	revoke := &Revoke{Revocation: Revocation{ID: "r", Kind: RevokeCredential, Subject: "crm:gateway"}}
	big := make([]byte, maxSealedBytes)

	runAttempts(t, fresh, []attempt{
		{"CA", nil, &Reseal{Place: SealedCAKey, Old: sum(ca), New: sealed(controlKey, "again")}, nil},
		{"CA, stale", nil, &Reseal{Place: SealedCAKey, Old: sum([]byte("x")), New: sealed(controlKey, "again")}, ErrConflict},
		{"CA, emptied", nil, &Reseal{Place: SealedCAKey, Old: sum(ca)}, ErrInvalid},
		{"CA, under a retired key", nil, &Reseal{Place: SealedCAKey, Old: sum(ca), New: sealed(99, "again")}, ErrConflict},
		{"CA, grown", nil, &Reseal{Place: SealedCAKey, Old: sum(ca), New: make([]byte, 4<<10)}, ErrInvalid},
		{"next CA, of which there is none", nil, &Reseal{Place: SealedNextCAKey, Old: sum(nil), New: []byte("again")}, ErrConflict},
		{"gossip", nil, &Reseal{Place: SealedGossipKey, Slot: "1", Old: sum(gossip), New: []byte("again")}, nil},
		{"gossip, stale", nil, &Reseal{Place: SealedGossipKey, Slot: "1", Old: sum(ca), New: []byte("again")}, ErrConflict},
		{"gossip, wrong generation", nil, &Reseal{Place: SealedGossipKey, Slot: "2", Old: sum(gossip), New: []byte("again")}, ErrConflict},
		{"gossip, not a generation", nil, &Reseal{Place: SealedGossipKey, Slot: "01", Old: sum(gossip), New: []byte("again")}, ErrConflict},
		{"client secret", nil, &Reseal{Place: SealedClientSecret, ID: "crm", Old: sum(secret), New: []byte("again")}, nil},
		{"client secret, stale", nil, &Reseal{Place: SealedClientSecret, ID: "crm", Old: absent, New: []byte("again")}, ErrConflict},
		{"client secret, unknown", nil, &Reseal{Place: SealedClientSecret, ID: "erp", Old: sum(secret), New: []byte("again")}, ErrNotFound},
		{"credential", nil, credential("eu", 1, sum(value), sealed(euKey, "again")), nil},
		{"credential, stale", nil, credential("eu", 1, sum(secret), []byte("again")), ErrConflict},
		{
			"credential, unknown", nil,
			&Reseal{Place: SealedCredential, ID: "erp:gateway", Slot: "eu", Old: sum(value), New: []byte("again"), Generation: 1}, ErrNotFound,
		},
		{"credential, earlier generation", nil, credential("eu", 0, sum(value), []byte("again")), ErrConflict},
		{"credential, later generation", nil, credential("eu", 2, sum(value), []byte("again")), ErrConflict},
		{"credential, under a retired key", nil, credential("eu", 1, sum(value), sealed(99, "again")), ErrConflict},
		{"credential, revoked", []Command{revoke}, credential("eu", 2, absent, []byte("again")), ErrConflict},
		{"new region", nil, gain, nil},
		{"new region, twice", []Command{gain}, gain, ErrConflict},
		{"new region, not the upstream's", nil, credential("ap", 1, absent, []byte("v")), ErrConflict},
		{"new region, without a name", nil, credential("", 1, absent, []byte("v")), ErrConflict},
		{"new region, without a value", nil, credential("us", 1, absent, nil), ErrConflict},
		{"new region, with an old value", nil, credential("us", 1, sum(value), []byte("v")), ErrConflict},
		{"new region, under a retired key", nil, credential("us", 1, absent, sealed(euKey, "v")), ErrConflict},
		{"new region, too large", nil, credential("us", 1, absent, big), ErrInvalid},
		{"dropped region", []Command{gain}, credential("us", 1, sum(usCopy), nil), nil},
		{"dropped region, stale", []Command{gain}, credential("us", 1, sum(value), nil), ErrConflict},
		{"dropped region, the last one", nil, credential("eu", 1, sum(value), nil), ErrInvalid},
		{"dropped region, twice", []Command{gain, credential("us", 1, sum(usCopy), nil)}, credential("us", 1, sum(usCopy), nil), ErrConflict},
		{"nowhere", nil, &Reseal{Place: "moon", Old: sum(value), New: []byte("v")}, ErrInvalid},
	})

	r := fresh(t)
	before := r.Read()
	r.must(gain)
	c, _ := r.Read().Credential("crm:gateway")
	if old, _ := before.Credential("crm:gateway"); len(old.Sealed) != 1 || len(c.Sealed) != 2 || c.ModifyIndex != old.ModifyIndex {
		t.Fatalf("resealed credential = %+v, earlier view = %+v; want 2 copies and 1, with the same ModifyIndex", c, old)
	}
	empty := newReplica(t)
	empty.refuses(ErrNotFound, &Reseal{Place: SealedCAKey, Old: sum(ca), New: []byte("x")})
}

func TestKeyringCanBeStoredForAThousandNodes(t *testing.T) {
	r := clustered(t)
	rotate := &PutKeyring{Keyring: ring(KeyringSession, sessionKey, "node-a", "node-e")}
	rotate.Keyring.Wrapped["node-a"] = make([]byte, 1000*1500)
	join := admit("edge", member("node-b", RoleEdge, "eu"), KeyringSession)
	join.Large = true
	r.must(rotate, join)
	if err := r.Restore(bytes.NewReader(snapshotOf(t, r.State))); err != nil {
		t.Error(err)
	}
}
