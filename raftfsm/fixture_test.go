package raftfsm

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"testing"
)

// replica wraps a State for tests, and applies each command at the next Raft log index.
type replica struct {
	*State
	t    testing.TB
	next uint64
}

func newReplica(t testing.TB) *replica {
	t.Helper()
	s, err := New()
	if err != nil {
		t.Fatal(err)
	}
	return &replica{State: s, t: t}
}

func encode(t testing.TB, c Command, id RequestID) []byte {
	t.Helper()
	data, err := Encode(c, id)
	if err != nil {
		t.Fatalf("encode %T: %v", c, err)
	}
	return data
}

// try applies a command and returns its result, even if the command is refused. The request id lets the state detect a repeated request.
func (r *replica) try(c Command, id RequestID) Result {
	r.t.Helper()
	r.next++
	res, err := r.Apply(r.next, encode(r.t, c, id))
	if err != nil {
		r.t.Fatal(err)
	}
	if r.Applied() != r.next || (!res.Repeated && res.Index != r.next) {
		r.t.Fatalf("after entry %d, the result has index %d and the state %d, want all equal", r.next, res.Index, r.Applied())
	}
	return res
}

func (r *replica) do(c Command) error {
	r.t.Helper()
	return r.try(c, RequestID{}).Err
}

func (r *replica) must(cs ...Command) {
	r.t.Helper()
	for _, c := range cs {
		if err := r.do(c); err != nil {
			r.t.Fatalf("apply %T: %v", c, err)
		}
	}
}

// refuses applies a command, and checks that it fails with the wanted error and leaves the state unchanged.
func (r *replica) refuses(want error, c Command) {
	r.t.Helper()
	before := contents(r.t, r.Read())
	if err := r.do(c); !errors.Is(err, want) {
		r.t.Fatalf("applying %T = %v, want %v", c, err, want)
	}
	if !bytes.Equal(contents(r.t, r.Read()), before) {
		r.t.Fatalf("%T was refused but changed the state", c)
	}
}

// attempt is a test case: a command, the commands that precede it, and its expected result.
type attempt struct {
	name   string
	before []Command
	do     Command
	want   error
}

// runAttempts runs each test case as a subtest, on a new state that the function fresh creates.
func runAttempts(t *testing.T, fresh func(testing.TB) *replica, list []attempt) {
	t.Helper()
	for _, a := range list {
		t.Run(a.name, func(t *testing.T) {
			r := fresh(t)
			r.must(a.before...)
			if a.want == nil {
				r.must(a.do)
			} else {
				r.refuses(a.want, a.do)
			}
		})
	}
}

func snapshotOf(t testing.TB, s *State) []byte {
	t.Helper()
	return written(t, s.Snapshot())
}

func written(t testing.TB, s *Snapshot) []byte {
	t.Helper()
	var b bytes.Buffer
	if err := s.Write(&b); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

// contents serializes a state for comparisons. It omits the Raft log index and the log's history, which even a refused command changes.
func contents(t testing.TB, v View) []byte {
	t.Helper()
	m, err := newCodec()
	if err != nil {
		t.Fatal(err)
	}
	tx := &txn{db: v.db.Fork()}
	_ = removeNamed(tx, tableHistory, soleRecord)
	return written(t, &Snapshot{codec: m, view: tx.view()})
}

func restored(t testing.TB, snapshot []byte) *replica {
	t.Helper()
	r := newReplica(t)
	if err := r.Restore(bytes.NewReader(snapshot)); err != nil {
		t.Fatal(err)
	}
	r.next = r.Applied()
	return r
}

func count[T any](seq func(func(T) bool)) (n int) {
	for range seq {
		n++
	}
	return n
}

func hashOf(b byte) (h [32]byte) {
	h[0] = b
	return h
}

func token(id, agent string, h byte) *PutGatewayToken {
	return &PutGatewayToken{Time: 5, Token: GatewayToken{ID: id, Agent: agent, Hash: hashOf(h)}}
}

func regional(value string) map[string][]byte { return map[string][]byte{"eu": []byte(value)} }

// sealed returns a fake ciphertext: a header that names the given key, followed by the unencrypted value.
func sealed(key uint32, value string) []byte {
	return append(binary.BigEndian.AppendUint32([]byte{1, 1}, key), value...)
}

const (
	controlKey uint32 = iota + 1
	sessionKey
	euKey
)

// founding returns the command that creates a cluster whose only member is the Raft voter "node-a" in the region "eu".
func founding() *SetCluster {
	a := member("node-a", RoleVoter, "eu")
	return &SetCluster{
		Time: 1,
		Cluster: Cluster{
			ID: "c1", CACert: []byte("pem"), CAKey: sealed(controlKey, "ca"), CAGeneration: 1,
			GossipKeys: []GossipKey{{Generation: 1, Sealed: sealed(sessionKey, "gossip")}},
		},
		Node:     a,
		Keyrings: []Keyring{ring(KeyringControl, controlKey, a.ID), ring(KeyringSession, sessionKey, a.ID), ring(KeyringData("eu"), euKey, a.ID)},
	}
}

func ring(name string, key uint32, holders ...string) Keyring {
	k := Keyring{Name: name, Primary: key, Keys: []KeyringKey{{ID: key}}, Wrapped: map[string][]byte{}}
	for _, h := range holders {
		k.Wrapped[h] = []byte("wrapped for " + h)
	}
	return k
}

// member returns a node record whose keys are derived from its id, and are therefore unique.
func member(id string, role NodeRole, region string) Node {
	return Node{
		ID: id, Role: role, Region: region, ClusterAddr: id + ".example:7443", URL: "https://" + id + ".example:8443",
		KeyHash: sha256.Sum256([]byte(id)), WrapKey: []byte("hpke " + id), Level: Level,
	}
}

// joinToken returns a command that creates a join token which expires at time 1000.
func joinToken(id string, role NodeRole, regions ...string) *PutJoinToken {
	key := sha256.Sum256([]byte(id))
	return &PutJoinToken{Time: 2, Token: JoinToken{ID: id, PublicKey: key[:], Role: role, Regions: regions, ExpireTime: 1000, By: "a1"}}
}

// admit returns a command that adds a node to the cluster with a join token, and gives the node a copy of each named keyring.
func admit(token string, n Node, keyrings ...string) *AdmitNode {
	c := &AdmitNode{Time: 10, TokenID: token, Node: n, Wrapped: map[string][]byte{}}
	for _, k := range keyrings {
		c.Wrapped[k] = []byte(k + " wrapped for " + n.ID)
	}
	return c
}

// clustered returns a state with the Raft voter "node-a" and the non-voting edge node "node-e", both in the region "eu". It also has two
// unused join tokens: "voter" for any region, and "edge" for the regions "eu" and "us".
func clustered(t testing.TB) *replica {
	t.Helper()
	r := newReplica(t)
	r.must(
		founding(),
		joinToken("used", RoleEdge), joinToken("voter", RoleVoter), joinToken("edge", RoleEdge, "eu", "us"),
		admit("used", member("node-e", RoleEdge, "eu"), KeyringSession, KeyringData("eu")),
	)
	return r
}

// populated returns a state with a cluster and one of each basic resource. Creating them takes the Raft log up to index 7.
func populated(t testing.TB) *replica {
	t.Helper()
	r := newReplica(t)
	r.must(
		founding(),
		&PutAgent{Time: 2, Agent: Agent{Name: "FinanceAgent", Roles: []string{"finance"}, Labels: map[string]string{"a": "b"}}},
		&PutUpstream{
			Time: 3, Upstream: Upstream{Name: "crm", URL: "https://crm.example/mcp?key=k", Grant: GrantStatic, Header: "X-Api-Key"},
			Credential: &Credential{
				ID: "crm:gateway", Upstream: "crm", Subject: SubjectGateway, Generation: 1, State: CredentialActive, Sealed: regional("s"),
			},
		},
		&PutPolicy{Time: 4, Policy: Policy{Name: "p", Cedar: "permit(principal,action,resource);"}},
		token("t1", "FinanceAgent", 1),
		&PutAdminToken{Time: 6, Token: AdminToken{ID: "a1", Role: "owner", Hash: hashOf(9)}},
		&Revoke{Time: 7, Revocation: Revocation{ID: "r1", Kind: RevokeToken, Subject: "t1", Reason: "test"}},
	)
	return r
}
