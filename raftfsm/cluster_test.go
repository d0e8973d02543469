package raftfsm

import (
	"bytes"
	"testing"
)

func TestSetClusterAcceptsOnlyAValidFoundingVoterAndKeyrings(t *testing.T) {
	with := func(change func(*SetCluster)) *SetCluster {
		c := founding()
		change(c)
		return c
	}
	runAttempts(t, newReplica, []attempt{
		{"as it should be", nil, founding(), nil},
		{"twice", []Command{founding()}, with(func(c *SetCluster) { c.Cluster.ID = "c2" }), ErrExists},
		{"without an id", nil, with(func(c *SetCluster) { c.Cluster.ID = "" }), ErrInvalid},
		{"without a node", nil, with(func(c *SetCluster) { c.Node = Node{} }), ErrInvalid},
		{"by an edge", nil, with(func(c *SetCluster) { c.Node.Role = RoleEdge }), ErrInvalid},
		{"with a keyring for somebody else", nil, with(func(c *SetCluster) { c.Keyrings[0].Wrapped["node-x"] = []byte("w") }), ErrConflict},
		{"with a keyring twice", nil, with(func(c *SetCluster) { c.Keyrings = append(c.Keyrings, c.Keyrings[0]) }), ErrConflict},
		{"with a keyring without its primary", nil, with(func(c *SetCluster) { c.Keyrings[0].Primary = 99 }), ErrInvalid},
	})
	r := newReplica(t)
	r.must(with(func(c *SetCluster) { c.Node.RemovedIndex, c.Keyrings[0].ExposedIndex = 5, 5 }))
	n, _ := r.Read().Node("node-a")
	k, _ := r.Read().Keyring(KeyringControl)
	if n.Removed() || n.CreateIndex != 1 || k.ExposedIndex != 0 || k.Keys[0].CreateIndex != 1 || k.KeysIndex != 1 {
		t.Fatalf("SetCluster kept indexes given in the command, want them set by the state: %+v, %+v", n, k)
	}
}

func TestPutClusterRefusesStaleOrInvalidUpdates(t *testing.T) {
	// This helper returns a command that stores an edited copy of the initial cluster record.
	with := func(change func(*Cluster)) *PutCluster {
		c := founding().Cluster
		change(&c)
		return &PutCluster{Time: 9, Cluster: c}
	}
	expecting := func(c *PutCluster, index uint64) *PutCluster {
		c.Expect = &index
		return c
	}
	gossip := func(keys ...GossipKey) *PutCluster { return with(func(c *Cluster) { c.GossipKeys = keys }) }
	runAttempts(t, clustered, []attempt{
		{"the same", nil, with(func(*Cluster) {}), nil},
		{"as expected", nil, expecting(with(func(*Cluster) {}), 1), nil},
		{"not as expected", nil, expecting(with(func(*Cluster) {}), 2), ErrConflict},
		{"another cluster", nil, with(func(c *Cluster) { c.ID = "c2" }), ErrNotFound},
		{"a later incarnation", nil, with(func(c *Cluster) { c.Incarnation = 1 }), nil},
		{"an earlier incarnation", []Command{with(func(c *Cluster) { c.Incarnation = 1 })}, with(func(*Cluster) {}), ErrInvalid},
		{"an incarnation that is skipped", nil, with(func(c *Cluster) { c.Incarnation = 2 }), ErrInvalid},
		{"an earlier authority", []Command{with(func(c *Cluster) { c.CAGeneration = 2 })}, with(func(*Cluster) {}), ErrInvalid},
		{"an authority that is skipped", nil, with(func(c *Cluster) { c.CAGeneration = 3 }), ErrInvalid},
		{"a later authority", nil, with(func(c *Cluster) { c.CAGeneration = 2 }), nil},
		{"a later authority without a key", nil, with(func(c *Cluster) { c.CAGeneration, c.CAKey = 2, nil }), ErrInvalid},
		{"a later authority without a certificate", nil, with(func(c *Cluster) { c.CAGeneration, c.CACert = 2, nil }), ErrInvalid},
		{"a later authority under a retired key", nil, with(func(c *Cluster) { c.CAGeneration, c.CAKey = 2, sealed(99, "new") }), ErrConflict},
		{"an authority to follow", nil, with(func(c *Cluster) { c.NextCA, c.NextCAKey = []byte("next"), sealed(controlKey, "next") }), nil},
		{"an authority to follow without a key", nil, with(func(c *Cluster) { c.NextCA = []byte("next") }), ErrInvalid},
		{
			"an authority to follow under a retired key", nil, with(func(c *Cluster) { c.NextCA, c.NextCAKey = []byte("next"), sealed(99, "next") }),
			ErrConflict,
		},
		{
			"a gossip key more", nil,
			gossip(GossipKey{Generation: 2, Sealed: sealed(sessionKey, "new")}, GossipKey{Generation: 1, Sealed: []byte("stale")}), nil,
		},
		{
			"a gossip key twice", nil, gossip(GossipKey{Generation: 1, Sealed: []byte("x")}, GossipKey{Generation: 1, Sealed: []byte("x")}),
			ErrInvalid,
		},
		{"a gossip key that is empty", nil, gossip(GossipKey{Generation: 2}), ErrInvalid},
		{"a gossip key under a retired key", nil, gossip(GossipKey{Generation: 2, Sealed: sealed(99, "new")}), ErrConflict},
		{
			"a gossip key from before",
			[]Command{gossip(GossipKey{Generation: 2, Sealed: []byte("two")})},
			gossip(GossipKey{Generation: 1, Sealed: []byte("one")}), ErrInvalid,
		},
		{"a gossip key that is skipped", nil, gossip(GossipKey{Generation: 3, Sealed: []byte("three")}), ErrInvalid},
	})
}

// Resealing encrypts a stored value again under a new key. A writer that read the record earlier and writes it back must not reinstate the
// ciphertext of the old key.
func TestStaleWriteCannotUndoTheReencryptionOfASecret(t *testing.T) {
	r := clustered(t)
	announced := founding().Cluster
	announced.NextCA, announced.NextCAKey = []byte("next"), sealed(controlKey, "next")
	upstream := Upstream{Name: "crm", Grant: GrantClientCredentials, ClientSecret: sealed(controlKey, "secret"), SecretGeneration: 1}
	both := ring(KeyringControl, controlKey, "node-a")
	both.Keys = append(both.Keys, KeyringKey{ID: 50})
	both.Primary = 50
	r.must(
		&PutCluster{Cluster: announced}, &PutUpstream{Upstream: upstream}, &PutKeyring{Keyring: both},
		&Reseal{Place: SealedCAKey, Old: sum(announced.CAKey), New: sealed(50, "ca")},
		&Reseal{Place: SealedNextCAKey, Old: sum(announced.NextCAKey), New: sealed(50, "next")},
		&Reseal{Place: SealedGossipKey, Slot: "1", Old: sum(announced.GossipKeys[0].Sealed), New: sealed(sessionKey, "again")},
		&Reseal{Place: SealedClientSecret, ID: "crm", Old: sum(upstream.ClientSecret), New: sealed(50, "secret")},
	)
	before, _ := r.Read().Cluster()
	if want := uint64(6); before.ModifyIndex != want {
		t.Fatalf("ModifyIndex after resealing = %d, want %d", before.ModifyIndex, want)
	}
	announced.TrustedCAs, upstream.URL = []byte("old"), "https://crm.example/mcp"
	r.must(&PutCluster{Cluster: announced, Expect: &before.ModifyIndex}, &PutUpstream{Upstream: upstream})
	c, _ := r.Read().Cluster()
	if !bytes.Equal(c.CAKey, sealed(50, "ca")) || !bytes.Equal(c.NextCAKey, sealed(50, "next")) ||
		!bytes.Equal(c.GossipKeys[0].Sealed, sealed(sessionKey, "again")) {
		t.Fatalf("the stale writer undid re-sealing of the cluster: %+v", c)
	}
	if u, _ := r.Read().Upstream("crm"); !bytes.Equal(u.ClientSecret, sealed(50, "secret")) || u.URL == "" {
		t.Fatalf("the stale writer undid re-sealing of the client secret: %+v", u)
	}
	// Promote the next certificate authority (CA), using an outdated copy of the cluster record. The CA's private key must keep the newer
	// ciphertext that is already stored.
	switched := announced
	switched.CACert = announced.NextCA
	switched.CAKey = announced.NextCAKey
	switched.CAGeneration = 2
	switched.NextCA, switched.NextCAKey = nil, nil
	r.must(&PutCluster{Cluster: switched})
	if c, _ = r.Read().Cluster(); !bytes.Equal(c.CAKey, sealed(50, "next")) || c.NextCAKey != nil {
		t.Fatalf("cluster after the CA switch = %+v, want the resealed next key as the CA key", c)
	}
	only := ring(KeyringControl, 50, "node-a")
	r.must(&PutKeyring{Keyring: only})
	// A new client secret is accepted only with the next version number (generation), and only if its encryption key is still in the keyring.
	upstream.SecretGeneration, upstream.ClientSecret = 2, sealed(controlKey, "late")
	r.refuses(ErrConflict, &PutUpstream{Upstream: upstream})
	upstream.ClientSecret = sealed(50, "new")
	r.must(&PutUpstream{Upstream: upstream})
	for _, generation := range []uint64{0, 1, 4, ^uint64(0)} {
		upstream.SecretGeneration = generation
		r.refuses(ErrConflict, &PutUpstream{Upstream: upstream})
	}
}

func TestJoinTokensAreCreatedRevokedAndPurged(t *testing.T) {
	with := func(change func(*JoinToken)) *PutJoinToken {
		c := joinToken("new", RoleEdge)
		change(&c.Token)
		return c
	}
	runAttempts(t, clustered, []attempt{
		{"for an edge", nil, joinToken("new", RoleEdge), nil},
		{"for a voter", nil, joinToken("new", RoleVoter, "eu"), nil},
		{"that exists", nil, joinToken("edge", RoleEdge), ErrExists},
		{"that was used", nil, joinToken("used", RoleEdge), ErrExists},
		{"that was taken back", []Command{&DeleteJoinToken{ID: "edge"}}, joinToken("edge", RoleEdge), ErrExists},
		{"without an id", nil, with(func(t *JoinToken) { t.ID = "" }), ErrInvalid},
		{"with NUL in its id", nil, with(func(t *JoinToken) { t.ID = "a\x00b" }), ErrInvalid},
		{"without a key", nil, with(func(t *JoinToken) { t.PublicKey = nil }), ErrInvalid},
		{"with half a key", nil, with(func(t *JoinToken) { t.PublicKey = t.PublicKey[:16] }), ErrInvalid},
		{"for no role", nil, with(func(t *JoinToken) { t.Role = "" }), ErrInvalid},
		{"for another role", nil, with(func(t *JoinToken) { t.Role = "leader" }), ErrInvalid},
		{"that has expired", nil, with(func(t *JoinToken) { t.ExpireTime = 2 }), ErrInvalid},
		{"that never expires", nil, with(func(t *JoinToken) { t.ExpireTime = 0 }), ErrInvalid},
		{"taken back", nil, &DeleteJoinToken{ID: "edge"}, nil},
		{"taken back, unknown", nil, &DeleteJoinToken{ID: "other"}, ErrNotFound},
		{"taken back, used", nil, &DeleteJoinToken{ID: "used"}, ErrUsed},
	})
	r := clustered(t)
	r.must(with(func(t *JoinToken) { t.UsedBy, t.UsedIndex = "node-x", 4 }), &DeleteJoinToken{ID: "edge"})
	if n, _ := r.Read().JoinToken("new"); n.UsedBy != "" || n.UsedIndex != 0 {
		t.Fatalf("a new join token is already marked as used: %+v", n)
	}
	before := contents(t, r.Read())
	if r.must(&DeleteJoinToken{ID: "edge"}); !bytes.Equal(contents(t, r.Read()), before) {
		t.Fatal("deleting a join token again changed the state")
	}
	r.must(&Purge{ExpiredBefore: 500})
	if _, ok := r.Read().JoinToken("edge"); ok {
		t.Fatal("a deleted join token was not purged")
	}
	r.must(&Purge{ExpiredBefore: 1001})
	if n := count(r.Read().JoinTokens()); n != 0 {
		t.Fatalf("%d join tokens after all have expired, want 0", n)
	}
}

func TestAdmitNodeRequiresAValidUnusedJoinToken(t *testing.T) {
	b := func(role NodeRole, region string) Node { return member("node-b", role, region) }
	with := func(c *AdmitNode, change func(*AdmitNode)) *AdmitNode {
		change(c)
		return c
	}
	eu := []string{KeyringSession, KeyringData("eu")}
	edge := func() *AdmitNode { return admit("edge", b(RoleEdge, "eu"), eu...) }
	again := func() *AdmitNode { return admit("used", member("node-e", RoleEdge, "eu"), eu...) }
	rotated := ring(KeyringSession, sessionKey, "node-a", "node-e")
	rotated.Keys = append(rotated.Keys, KeyringKey{ID: 60})
	late := func(read uint64) *AdmitNode { return with(edge(), func(c *AdmitNode) { c.ReadIndex = read }) }
	us := func(c *AdmitNode) { c.New = []Keyring{ring(KeyringData("us"), 70, "node-a", "node-b")} }

	runAttempts(t, clustered, []attempt{
		{"an edge", nil, edge(), nil},
		{"a voter", nil, admit("voter", b(RoleVoter, "us"), append(eu, KeyringControl)...), nil},
		{"the first one of a region", nil, with(admit("edge", b(RoleEdge, "us"), KeyringSession), us), nil},
		{"token unknown", nil, admit("other", b(RoleEdge, "eu")), ErrNotFound},
		{"token used by another", nil, admit("used", b(RoleEdge, "eu")), ErrUsed},
		{"token expired", nil, with(edge(), func(c *AdmitNode) { c.Time = 1000 }), ErrExpired},
		{"token purged", []Command{&Purge{ExpiredBefore: 1001}}, edge(), ErrNotFound},
		{"token taken back", []Command{&DeleteJoinToken{ID: "edge"}}, edge(), ErrExpired},
		{
			"token taken back, clock before 1970",
			[]Command{&DeleteJoinToken{ID: "edge"}},
			with(edge(), func(c *AdmitNode) { c.Time = -1 }),
			ErrExpired,
		},
		{"token for another role", nil, admit("edge", b(RoleVoter, "eu")), ErrInvalid},
		{"token for a voter, edge asks", nil, admit("voter", b(RoleEdge, "eu")), ErrInvalid},
		{"token for other regions", nil, admit("edge", b(RoleEdge, "ap")), ErrInvalid},
		{"the same node again", nil, again(), nil},
		{"the same node again, later", nil, with(again(), func(c *AdmitNode) { c.Time = 5000 }), nil},
		{"the same node again, other TLS key", nil, with(again(), func(c *AdmitNode) { c.Node.KeyHash = hashOf(7) }), ErrUsed},
		{"the same node again, other HPKE key", nil, with(again(), func(c *AdmitNode) { c.Node.WrapKey = []byte("x") }), ErrUsed},
		{"the same node again, as voter", nil, with(again(), func(c *AdmitNode) { c.Node.Role = RoleVoter }), ErrUsed},
		{"the same node again, elsewhere", nil, with(again(), func(c *AdmitNode) { c.Node.Region = "us" }), ErrUsed},
		{"the same node again, removed", []Command{&RemoveNode{ID: "node-e"}}, again(), ErrUsed},
		{"id that exists", nil, admit("edge", member("node-a", RoleEdge, "eu")), ErrExists},
		{"id that was removed", []Command{&RemoveNode{ID: "node-e"}}, admit("edge", member("node-e", RoleEdge, "eu")), ErrExists},
		{"TLS key of another", nil, with(edge(), func(c *AdmitNode) { c.Node.KeyHash = member("node-e", "", "").KeyHash }), ErrInvalid},
		{
			"HPKE key of a removed node",
			[]Command{&RemoveNode{ID: "node-e"}},
			with(edge(), func(c *AdmitNode) { c.Node.WrapKey = member("node-e", "", "").WrapKey }), ErrInvalid,
		},
		{"no id", nil, with(edge(), func(c *AdmitNode) { c.Node.ID = "" }), ErrInvalid},
		{"no region", nil, with(edge(), func(c *AdmitNode) { c.Node.Region = "" }), ErrInvalid},
		{"no address", nil, with(edge(), func(c *AdmitNode) { c.Node.ClusterAddr = "" }), ErrInvalid},
		{"no TLS key", nil, with(edge(), func(c *AdmitNode) { c.Node.KeyHash = [32]byte{} }), ErrInvalid},
		{"no HPKE key", nil, with(edge(), func(c *AdmitNode) { c.Node.WrapKey = nil }), ErrInvalid},
		{"control for an edge", nil, admit("edge", b(RoleEdge, "eu"), KeyringControl), ErrInvalid},
		{"another region's keyring for an edge", nil, admit("edge", b(RoleEdge, "us"), KeyringData("eu")), ErrInvalid},
		{"a keyring that is empty", nil, with(edge(), func(c *AdmitNode) { c.Wrapped[KeyringSession] = nil }), ErrInvalid},
		{"a keyring that there is not", nil, admit("edge", b(RoleEdge, "us"), KeyringData("us")), ErrConflict},
		{"a keyring rotated meanwhile", []Command{&PutKeyring{Keyring: rotated}}, late(5), ErrConflict},
		{"a keyring rotated before", []Command{&PutKeyring{Keyring: rotated}}, late(6), nil},
		{"a keyring given to others meanwhile", []Command{admit("voter", member("node-v", RoleVoter, "eu"), eu...)}, late(5), nil},
		{
			"a new keyring that exists", nil, with(edge(), func(c *AdmitNode) { c.New = []Keyring{ring(KeyringData("eu"), 70, "node-b")} }),
			ErrConflict,
		},
		{"a new keyring of another region", nil, with(edge(), us), ErrInvalid},
		{"a new keyring for a node that may not hold it", nil, with(admit("edge", b(RoleEdge, "us")), func(c *AdmitNode) {
			c.New = []Keyring{ring(KeyringData("us"), 70, "node-b", "node-e")}
		}), ErrConflict},
		{
			"more copies than a record can have", nil, with(edge(), func(c *AdmitNode) { c.Wrapped[KeyringSession] = make([]byte, maxSealedBytes) }),
			ErrInvalid,
		},
	})
}

func TestAdmitNodeConsumesTheTokenAndStoresWrappedKeyrings(t *testing.T) {
	r := clustered(t)
	c := admit("edge", member("node-b", RoleEdge, "us"), KeyringSession)
	c.Node.RemovedIndex, c.New = 3, []Keyring{ring(KeyringData("us"), 70, "node-a", "node-b")}
	r.must(c)
	v := r.Read()
	n, _ := v.Node("node-b")
	used, _ := v.JoinToken("edge")
	if n.Removed() || n.CreateIndex != r.next || used.UsedBy != "node-b" || used.UsedIndex != r.next {
		t.Fatalf("node = %+v, token = %+v; want the node added and the token used by it at this index", n, used)
	}
	for name, want := range map[string]int{KeyringControl: 1, KeyringSession: 3, KeyringData("eu"): 2, KeyringData("us"): 2} {
		if k, _ := v.Keyring(name); len(k.Wrapped) != want {
			t.Errorf("keyring %s is wrapped for %d nodes, want %d", name, len(k.Wrapped), want)
		}
	}
	// A join token is single-use, so the token "edge" must not admit a second node.
	r.refuses(ErrUsed, admit("edge", member("node-c", RoleEdge, "us")))
	before := contents(t, v)
	if r.must(c); !bytes.Equal(contents(t, r.Read()), before) {
		t.Fatal("repeating the command changed the state")
	}
}

func TestPutNodeRefusesStaleOrInvalidUpdates(t *testing.T) {
	with := func(change func(*Node)) *PutNode {
		n := member("node-e", RoleEdge, "eu")
		change(&n)
		return &PutNode{Time: 20, Node: n}
	}
	expecting := func(c *PutNode, index uint64) *PutNode {
		c.Expect = &index
		return c
	}
	same := func(*Node) {}
	runAttempts(t, clustered, []attempt{
		{"the same", nil, with(same), nil},
		{"as expected", nil, expecting(with(same), 5), nil},
		{"not as expected", nil, expecting(with(same), 4), ErrConflict},
		{"unknown", nil, with(func(n *Node) { n.ID = "node-x" }), ErrNotFound},
		{"removed", []Command{&RemoveNode{ID: "node-e"}}, with(same), ErrRemoved},
		{"no role", nil, with(func(n *Node) { n.Role = "" }), ErrInvalid},
		{"another region", nil, with(func(n *Node) { n.Region = "us" }), ErrInvalid},
		{"without its TLS key", nil, with(func(n *Node) { n.KeyHash = [32]byte{} }), ErrInvalid},
		{"without its HPKE key", nil, with(func(n *Node) { n.WrapKey = nil }), ErrInvalid},
		{"without its address", nil, with(func(n *Node) { n.ClusterAddr = "" }), ErrInvalid},
		{"with a new key", nil, with(func(n *Node) { n.KeyHash = hashOf(8) }), nil},
		{"with the key of another", nil, with(func(n *Node) { n.KeyHash = member("node-a", "", "").KeyHash }), ErrInvalid},
		{"promoted", nil, with(func(n *Node) { n.Role = RoleVoter }), nil},
	})
	r := clustered(t)
	r.must(with(func(n *Node) { n.RemovedIndex = 4 }))
	if n, _ := r.Read().Node("node-e"); n.Removed() || n.CreateIndex != 5 || n.ModifyIndex != r.next {
		t.Fatalf("node after an update = %+v, want the original CreateIndex and a new ModifyIndex", n)
	}
}

func TestSessionKeysOfARetiredNodeNeedRotationOnlyIfItIsDeclaredCompromised(t *testing.T) {
	r := clustered(t)
	wantExposure := func(session, data uint64) {
		t.Helper()
		for name, want := range map[string]uint64{KeyringSession: session, KeyringData("eu"): data} {
			if k, _ := r.Read().Keyring(name); k.ExposedIndex != want || k.Wrapped["node-e"] != nil {
				t.Fatalf("keyring %s = %+v, want ExposedIndex %d and no copy for node-e", name, k, want)
			}
		}
		if n, _ := r.Read().Node("node-e"); n.RemovedIndex != data {
			t.Fatalf("RemovedIndex = %d, want %d", n.RemovedIndex, data)
		}
	}
	retire, distrust := &RemoveNode{ID: "node-e", Retires: true}, &RemoveNode{ID: "node-e"}
	retired := r.next + 1
	r.must(retire, retire)
	wantExposure(0, retired)
	distrusted := r.next + 1
	// Only the first command that marks the node as compromised may count. A repeat must not invalidate the sessions that began since.
	r.must(distrust, retire, distrust)
	wantExposure(distrusted, retired)
}

func TestRemovingANodeMarksItsKeyringsAsExposed(t *testing.T) {
	r := clustered(t)
	r.refuses(ErrNotFound, &RemoveNode{ID: "node-x"})
	r.must(&RemoveNode{Time: 30, ID: "node-e"})
	removed := r.next
	n, _ := r.Read().Node("node-e")
	if n.RemovedIndex != removed {
		t.Fatalf("RemovedIndex = %d, want %d", n.RemovedIndex, removed)
	}
	for name, want := range map[string]uint64{KeyringControl: 0, KeyringSession: removed, KeyringData("eu"): removed} {
		k, _ := r.Read().Keyring(name)
		if _, holds := k.Wrapped["node-e"]; holds || k.ExposedIndex != want || k.KeysIndex != 1 {
			t.Errorf("keyring %s: %+v, want exposed at %d", name, k, want)
		}
	}
	before := contents(t, r.Read())
	if r.must(&RemoveNode{Time: 31, ID: "node-e"}); !bytes.Equal(contents(t, r.Read()), before) {
		t.Fatal("removing a node again changed the state")
	}
	r.refuses(ErrConflict, &PutKeyring{Keyring: ring(KeyringSession, sessionKey, "node-a", "node-e")})
}
