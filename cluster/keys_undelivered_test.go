package cluster

import (
	"crypto/sha256"
	"encoding/binary"
	"testing"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// A node that has just obtained OAuth tokens keeps them encrypted until Raft commits them. Retiring their key before then would lose them.
func TestKeyIsNotRetiredWhileUncommittedTokensMayBeEncryptedWithIt(t *testing.T) {
	const user, upstream, flow = "corp#ann", "crm", "flow"
	id := raftfsm.CredentialID(upstream, raftfsm.UserSubject(user))
	sealed := func(key uint32) []byte { return append(binary.BigEndian.AppendUint32([]byte{1, 1}, key), "sealed"...) }
	ring := func(name string, keys ...uint32) raftfsm.Keyring {
		k := raftfsm.Keyring{Name: name, Primary: keys[len(keys)-1], Wrapped: map[string][]byte{"a": []byte("wrapped")}}
		for _, key := range keys {
			k.Keys = append(k.Keys, raftfsm.KeyringKey{ID: key})
		}
		return k
	}
	node := func(id string) raftfsm.Node {
		return raftfsm.Node{
			ID: id, Role: raftfsm.RoleVoter, Region: "eu", ClusterAddr: id + ".example:7443", KeyHash: sha256.Sum256([]byte(id)),
			WrapKey: []byte(id), Level: raftfsm.Level,
		}
	}
	hash := sha256.Sum256([]byte("rt"))
	begin := &raftfsm.BeginRefresh{Time: 5, Credential: id, Generation: 1, Attempt: "attempt", Node: "b", Deadline: 6}
	rotate := &raftfsm.PutKeyring{Time: 5, Keyring: ring(raftfsm.KeyringControl, 1, 3)}
	rotate.Keyring.Wrapped["b"] = []byte("wrapped")
	ask := func(id string) *raftfsm.PutFlow {
		return &raftfsm.PutFlow{Time: 2, Sealed: sealed(1), Flow: raftfsm.Flow{
			ID: id, Kind: raftfsm.FlowConnect, User: user, Upstream: upstream, UpstreamIndex: 2, TokenURL: "https://as.example/token",
			ExpireTime: 1 << 50,
		}}
	}
	connected := []raftfsm.Command{
		&raftfsm.SetCluster{
			Time: 1, Cluster: raftfsm.Cluster{ID: "c", CACert: []byte("pem"), CAKey: sealed(1), CAGeneration: 1}, Node: node("a"),
			Keyrings: []raftfsm.Keyring{ring(raftfsm.KeyringControl, 1), ring(raftfsm.KeyringData("eu"), 2)},
		},
		&raftfsm.PutUpstream{Time: 1, Upstream: raftfsm.Upstream{
			Name: upstream, URL: "https://crm.example/mcp", Grant: raftfsm.GrantAuthorizationCode,
		}},
		&raftfsm.PutIdentityProvider{Provider: raftfsm.IdentityProvider{Name: "corp"}},
		&raftfsm.PutUser{User: raftfsm.User{ID: user, IdP: "corp", Subject: "ann"}},
		ask(flow),
		&raftfsm.TakeFlow{Time: 3, ID: flow, Attempt: raftfsm.Attempt{ID: flow, Node: "a"}},
		&raftfsm.ConnectCredential{Time: 4, Flow: flow, Attempt: flow, RefreshToken: sealed(1), Credential: raftfsm.Credential{
			ID: id, Upstream: upstream, Subject: raftfsm.UserSubject(user), Grant: raftfsm.GrantAuthorizationCode, State: raftfsm.CredentialActive,
			Generation: 1,
			Sealed:     map[string][]byte{"eu": sealed(2)}, RefreshHash: hash[:], RefreshTime: 1,
		}},
		&raftfsm.PutJoinToken{Time: 4, Token: raftfsm.JoinToken{ID: "join", PublicKey: hash[:], Role: raftfsm.RoleVoter, ExpireTime: 1 << 50}},
		&raftfsm.AdmitNode{
			Time: 4, TokenID: "join", Node: node("b"),
			Wrapped: map[string][]byte{raftfsm.KeyringControl: []byte("wrapped"), raftfsm.KeyringData("eu"): []byte("wrapped")},
		},
	}
	again := ask("again")
	redeem := &raftfsm.TakeFlow{Time: 5, ID: "again", Attempt: raftfsm.Attempt{ID: "again", Node: "b"}}
	done := &raftfsm.CompleteRefresh{Time: 6, Credential: id, Attempt: "attempt", Outcome: raftfsm.RefreshKept, NextTime: 7}
	for name, c := range map[string]struct {
		then  []raftfsm.Command
		alive bool
		want  bool
	}{
		"no attempt":                {then: []raftfsm.Command{rotate}},
		"began before, and silent":  {then: []raftfsm.Command{begin, rotate}, want: true},
		"began before, and alive":   {then: []raftfsm.Command{begin, rotate}, alive: true},
		"began with the new key":    {then: []raftfsm.Command{rotate, begin}},
		"delivered":                 {then: []raftfsm.Command{begin, done, rotate}},
		"redeemed a code before":    {then: []raftfsm.Command{again, redeem, rotate}, want: true},
		"redeems one with the new":  {then: []raftfsm.Command{again, rotate, redeem}},
		"was sent for a code":       {then: []raftfsm.Command{again, rotate}},
		"began before, and removed": {then: []raftfsm.Command{begin, rotate, &raftfsm.RemoveNode{ID: "b"}}},
	} {
		state, err := raftfsm.New()
		if err != nil {
			t.Fatal(err)
		}
		for i, command := range append(connected[:len(connected):len(connected)], c.then...) {
			data, err := raftfsm.Encode(command, raftfsm.RequestID{})
			if err != nil {
				t.Fatal(err)
			}
			if res, err := state.Apply(uint64(i+1), data); err != nil || res.Err != nil {
				t.Fatalf("%s: apply %T: err = %v, result error = %v", name, command, err, res.Err)
			}
		}
		waiting := undeliveredTokens{isAlive: func(string) bool { return c.alive }, lastMatch: map[string]string{}}
		for range 2 {
			if got := waiting.existUnder(state.Read(), raftfsm.KeyringControl); got != c.want {
				t.Errorf("%s: existUnder = %t, want %t", name, got, c.want)
			}
		}
		c.alive = true
		if waiting.existUnder(state.Read(), raftfsm.KeyringControl) {
			t.Errorf("%s: undelivered tokens still block retirement although their node is back", name)
		}
	}
}
