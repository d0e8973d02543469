package cluster

import (
	"bytes"
	"slices"
	"testing"
	"time"

	"github.com/fxamacker/cbor/v2"
	"github.com/hashicorp/raft"

	"github.com/sallyport-gateway/sallyport/cluster/directory"
	"github.com/sallyport-gateway/sallyport/cluster/pki"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// roundTrip decodes data as a peer message of type T, and reports whether that succeeded. If so, it also checks that encoding and decoding
// the message again does not change it.
func roundTrip[T any](t *testing.T, data []byte) (v T, ok bool) {
	t.Helper()
	if err := peerProtocol().Read(bytes.NewReader(data), &v); err != nil {
		return v, false
	}
	again, err := cbor.Marshal(v)
	if err != nil {
		t.Fatalf("%T cannot be encoded again: %v", v, err)
	}
	var back T
	if err := peerProtocol().Read(bytes.NewReader(again), &back); err != nil {
		t.Fatalf("%T cannot be decoded after encoding it again: %v", v, err)
	}
	if third, err := cbor.Marshal(back); err != nil || !bytes.Equal(third, again) {
		t.Fatalf("%T changes when it is encoded again: %x, then %x (err %v)", v, again, third, err)
	}
	return v, true
}

// FuzzPeerMessages fuzzes the messages of peers and of joining nodes.
func FuzzPeerMessages(f *testing.F) {
	token, err := crypto.NewJoinToken([32]byte{1})
	if err != nil {
		f.Fatal(err)
	}
	self := Self{Region: "eu", ClusterAddr: "10.0.0.1:7443", URL: "https://a.example", Version: "1", Level: 1}
	for _, v := range []any{
		JoinRequest{
			TokenID: token.ID, Cluster: "c", Node: "n", Request: []byte("r"), WrapKey: []byte("w"), Signature: make([]byte, 64), Self: self, Time: 1,
		},
		Report{Self: self, Process: "p", Applied: 1, Last: 2, Age: time.Second, Expires: 3, Time: 4, Began: 5},
		roleRequest{TokenID: "t"},
		probeRequest{Addr: "10.0.0.1:1"},
		certificateRequest{Request: []byte("r"), Hosts: []string{"h"}, Self: self},
		indexResponse{Index: 1, Time: 2},
		JoinAnswer{CA: []byte("c"), Peers: map[string]directory.Entry{"a": {ClusterAddr: "b", Role: "voter"}}},
		map[string]directory.Entry{"a": {ClusterAddr: "10.0.0.1:1", Index: 9, Removed: true}},
		"text", uint64(1), []byte("bytes"),
	} {
		data, err := cbor.Marshal(v)
		if err != nil {
			f.Fatal(err)
		}
		f.Add(data)
	}
	f.Add(bytes.Repeat([]byte{0x81}, 100)) // This seed is 100 nested CBOR arrays.
	f.Fuzz(func(t *testing.T, data []byte) {
		if in, ok := roundTrip[JoinRequest](t, data); ok {
			_ = in.Self.validate()
			if crypto.VerifyJoin(token.PublicKey(), in.statement(), in.Signature) == nil {
				t.Fatal("VerifyJoin accepted a signature from the fuzzer")
			}
			_, _, _ = crypto.ParseRequest(in.Request)
		}
		if in, ok := roundTrip[Report](t, data); ok {
			r := newReportLog(func() time.Duration { return 0 })
			if err := r.add("n", in, 0, time.Second); err != nil {
				t.Fatalf("a node's first report was refused: %v", err)
			}
			if heard, ok := r.age("n"); !ok || heard != 0 {
				t.Fatalf("age = %s, %v, want 0, true", heard, ok)
			}
		}
		if in, ok := roundTrip[certificateRequest](t, data); ok {
			_, _, _ = crypto.ParseRequest(in.Request)
		}
		_, _ = roundTrip[map[string]directory.Entry](t, data)
		_, _ = roundTrip[roleRequest](t, data)
		_, _ = roundTrip[probeRequest](t, data)
		_, _ = roundTrip[indexResponse](t, data)
		_, _ = roundTrip[JoinAnswer](t, data)
		_, _ = roundTrip[pki.Issued](t, data)
		_, _ = roundTrip[[]byte](t, data)
	})
}

// FuzzRecoveryFile fuzzes the parser of the file that lists the surviving nodes when an operator recovers a cluster from a lost quorum.
func FuzzRecoveryFile(f *testing.F) {
	for _, text := range []string{
		`{"voters":["v1"]}`, `{"voters":["v1","v2"],"edges":["e1"]}`, `{"voters":["v1","v1"]}`, `{"edges":["v1"]}`, `{"voters":["gone","v1"]}`,
		`{"voter":["v1"]}`, `{"Voters":["v1"]}`, `["v1"]`, "", "null",
	} {
		f.Add([]byte(text))
	}
	dir, err := directory.Open(&DataDir{Path: f.TempDir(), Node: "v1"}, nil)
	if err != nil {
		f.Fatal(err)
	}
	ca, err := crypto.NewAuthority("c1", time.Now())
	if err != nil {
		f.Fatal(err)
	}
	if err := dir.Merge(directory.Contents{CA: string(ca.CertPEM()), Nodes: map[string]directory.Entry{
		"v1": {Role: raftfsm.RoleVoter}, "v2": {Role: raftfsm.RoleVoter}, "e1": {Role: raftfsm.RoleEdge},
		"gone": {Role: raftfsm.RoleVoter, Removed: true},
	}}); err != nil {
		f.Fatal(err)
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		_, members, err := parseRecovery(dir, "v1", data)
		if err != nil {
			return
		}
		voters := 0
		var seen []raft.ServerID
		for _, s := range members.Servers {
			e, ok := dir.Lookup(string(s.ID))
			if !ok || slices.Contains(seen, s.ID) || (e.Role == raftfsm.RoleVoter) != (s.Suffrage == raft.Voter) {
				t.Fatalf("node %s is unknown, duplicated or has the wrong suffrage %s", s.ID, s.Suffrage)
			}
			seen = append(seen, s.ID)
			if s.Suffrage == raft.Voter {
				voters++
			}
		}
		if voters == 0 || !slices.Contains(seen, "v1") {
			t.Fatalf("accepted the group %v with %d voters, want it to include a voter and v1", seen, voters)
		}
	})
}
