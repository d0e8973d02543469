package raftfsm

import (
	"bytes"
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/format"
)

func TestCommandsUpdateTheStateOrFailWithTheExpectedError(t *testing.T) {
	r := populated(t)
	v := r.Read()
	if tok, ok := v.GatewayTokenByHash(hashOf(1)); !ok || tok.ID != "t1" || tok.RevokedIndex != 7 {
		t.Fatalf("GatewayTokenByHash = %+v, %v, want t1 revoked at index 7", tok, ok)
	}
	if c, ok := v.Credential(CredentialID("crm", SubjectGateway)); !ok || c.UpstreamIndex != 3 {
		t.Fatalf("Credential = %+v, %v, want UpstreamIndex 3", c, ok)
	}
	zero, three := uint64(0), uint64(3)
	r.refuses(ErrExists, &SetCluster{Cluster: Cluster{ID: "c2"}})
	r.refuses(ErrConflict, &PutAgent{Agent: Agent{Name: "FinanceAgent"}, Expect: &zero})
	r.refuses(ErrConflict, &PutAgent{Agent: Agent{Name: "Other"}, Expect: &three})
	r.refuses(ErrInvalid, &PutAgent{})
	r.refuses(ErrExists, token("t1", "FinanceAgent", 2))
	r.refuses(ErrExists, token("t2", "FinanceAgent", 1))
	r.refuses(ErrNotFound, token("t2", "Nobody", 2))
	r.refuses(ErrNotFound, &DeletePolicy{Name: "other"})
	r.refuses(ErrNotFound, &DeleteUpstream{Name: "other"})
	r.refuses(ErrNotFound, &DeleteAgent{Name: "other", RevocationID: "r2"})
	r.refuses(ErrNotFound, &Revoke{Revocation: Revocation{ID: "r2", Kind: RevokeAgent, Subject: "other"}})
	r.refuses(ErrInvalid, &Revoke{Revocation: Revocation{ID: "r2", Kind: "planet", Subject: "mars"}})
	r.must(&Revoke{Revocation: Revocation{ID: "r1", Kind: RevokeToken, Subject: "t1"}})
	if n := count(r.Read().RevocationsAfter(0)); n != 1 {
		t.Fatalf("%d revocations after a repeated one, want 1", n)
	}
	// A view is immutable, so v must still be at Raft log index 7, where it was taken, although more commands were applied since.
	if v.Index() != 7 {
		t.Fatalf("the view's index = %d, want 7", v.Index())
	}
}

func TestRevocationSurvivesLaterWritesToTheAgent(t *testing.T) {
	r := populated(t)
	r.must(&Revoke{Time: 8, Revocation: Revocation{ID: "r2", Kind: RevokeAgent, Subject: "FinanceAgent"}})
	revoked := r.next
	r.must(&PutAgent{Time: 9, Agent: Agent{Name: "FinanceAgent"}})
	if a, _ := r.Read().Agent("FinanceAgent"); a.RevokedIndex != revoked || a.CreateIndex != 2 {
		t.Fatalf("agent after an update = %+v, want its RevokedIndex and CreateIndex unchanged", a)
	}
	r.must(token("t3", "FinanceAgent", 3), &DeleteAgent{Time: 10, Name: "FinanceAgent", RevocationID: "r3"})
	v := r.Read()
	if _, ok := v.GatewayToken("t3"); ok {
		t.Fatal("a token outlived its agent")
	}
	var ids []string
	for rv := range v.RevocationsAfter(revoked) {
		ids = append(ids, rv.ID)
	}
	if len(ids) != 1 || ids[0] != "r3" {
		t.Fatalf("revocations after index %d = %v, want only r3", revoked, ids)
	}
}

func TestCredentialWritesRequireTheNextVersionNumber(t *testing.T) {
	r := populated(t)
	put := func(gen, upstream uint64) *PutCredential {
		return &PutCredential{Credential: Credential{
			ID: "crm:gateway", Upstream: "crm", Subject: SubjectGateway, Generation: gen, UpstreamIndex: upstream, Sealed: regional("x"),
			State: CredentialActive,
		}}
	}
	r.refuses(ErrConflict, put(1, 3))
	r.refuses(ErrConflict, put(3, 3))
	r.refuses(ErrConflict, put(2, 2))
	r.must(put(2, 3))
	r.must(&Revoke{Revocation: Revocation{ID: "rc", Kind: RevokeCredential, Subject: "crm:gateway"}})
	c, _ := r.Read().Credential("crm:gateway")
	if c.State != CredentialRevoked || c.Sealed != nil || c.Generation != 3 {
		t.Fatalf("revoked credential = %+v, want it revoked, without a secret, in generation 3", c)
	}
	r.must(&PutUpstream{Upstream: Upstream{Name: "crm", URL: "https://other.example/mcp", Grant: GrantClientCredentials}})
	c, _ = r.Read().Credential("crm:gateway")
	if c.State != CredentialEmpty || c.Generation != 4 || c.UpstreamIndex != r.next {
		t.Fatalf("credential after its upstream changed = %+v, want it empty in generation 4", c)
	}
	r.refuses(ErrConflict, put(5, 3))
	r.must(put(5, r.next-1), &DeleteUpstream{Name: "crm"})
	if _, ok := r.Read().Credential("crm:gateway"); ok {
		t.Fatal("a credential outlived its upstream")
	}
}

func TestPurgeRemovesOnlyExpiredTokensAndOldRevocations(t *testing.T) {
	r := populated(t)
	old := token("old", "FinanceAgent", 4)
	old.Token.ExpireTime = 100
	young := token("young", "FinanceAgent", 5)
	young.Token.ExpireTime = 300
	r.must(old, young, &Purge{ExpiredBefore: 200, RecordedBefore: 8})
	v := r.Read()
	_, gone := v.GatewayToken("old")
	_, kept := v.GatewayToken("young")
	_, unlimited := v.GatewayToken("t1")
	if gone || !kept || !unlimited || count(v.RevocationsAfter(0)) != 0 {
		t.Fatalf("present after Purge: old %v, recent %v, unlimited %v, %d revocations; want false, true, true, 0",
			gone, kept, unlimited, count(v.RevocationsAfter(0)))
	}
}

func TestUnknownCommandsStopTheReplica(t *testing.T) {
	good, err := Encode(&DeletePolicy{Name: "p"}, RequestID{})
	if err != nil {
		t.Fatal(err)
	}
	other := bytes.Clone(good)
	other[1], other[2] = 0x7f, 0xff
	later := bytes.Clone(good)
	later[0] = 9
	for name, data := range map[string][]byte{
		"empty": {}, "later format": later, "unknown type": other, "no payload": good[:3], "cut payload": good[:len(good)-1],
		"trailing bytes": append(bytes.Clone(good), 0), "unknown field": append(append([]byte{}, good[:3]...), 0xa1, 0x18, 0x63, 0x01),
	} {
		r := populated(t)
		before := r.Applied()
		if _, err := r.Apply(before+1, data); !errors.Is(err, format.ErrVersion) {
			t.Errorf("%s: Apply = %v, want ErrVersion", name, err)
		}
		if r.Applied() != before {
			t.Errorf("%s: the applied index advanced past an unknown command", name)
		}
	}
}

func TestRestoredSnapshotReproducesTheState(t *testing.T) {
	r := populated(t)
	data := snapshotOf(t, r.State)
	other := newReplica(t)
	other.must(&PutAgent{Agent: Agent{Name: "Stale"}})
	watch := other.Read().WatchPolicies()
	if err := other.Restore(bytes.NewReader(data)); err != nil {
		t.Fatal(err)
	}
	if !watch.Fired() {
		t.Fatal("the watch did not fire on Restore")
	}
	if got := snapshotOf(t, other.State); !bytes.Equal(got, data) {
		t.Fatal("the restored state writes a different snapshot")
	}
	if other.Applied() != r.Applied() {
		t.Fatalf("applied index after the restore = %d, want %d", other.Applied(), r.Applied())
	}
	if tok, ok := other.Read().GatewayTokenByHash(hashOf(1)); !ok || tok.RevokedIndex == 0 {
		t.Fatal("the revoked token came back unrevoked")
	}
}

func TestCorruptSnapshotChangesNothing(t *testing.T) {
	data := snapshotOf(t, populated(t).State)
	r := newReplica(t)
	r.must(&PutAgent{Agent: Agent{Name: "Mine"}})
	for i := range data {
		flipped := bytes.Clone(data)
		flipped[i] ^= 0x10
		for _, bad := range [][]byte{flipped, data[:i]} {
			if err := r.Restore(bytes.NewReader(bad)); !errors.Is(err, ErrSnapshot) {
				t.Fatalf("byte %d: %v, want ErrSnapshot", i, err)
			}
		}
	}
	if _, ok := r.Read().Agent("Mine"); !ok || r.Applied() != 1 {
		t.Fatal("a corrupt snapshot changed the state")
	}
}

func TestSnapshotOfALaterVersionIsDistinguishedFromCorruption(t *testing.T) {
	agent := "\xa2\x01\xa0\x02\x61A" // This is the CBOR encoding of {1: {}, 2: "A"}.
	record := func(number byte, body string) []byte {
		return append([]byte{number, 0, 0, 0, byte(len(body))}, body...)
	}
	next := assemble(3, record(2, agent), 1)
	next[len(snapshotMagic)-2]++ // Increment the format's version number.
	for name, c := range map[string]struct {
		data []byte
		says string
	}{
		"format": {next, "the snapshot was written by a later version of sallyport (format 3; this version knows 2)"},
		"kind": {
			assemble(3, append(record(99, agent), record(2, agent)...), 2), "record 1 was written by a later version of sallyport (its kind is 99;",
		},
		"field": {
			assemble(3, append(record(2, agent), record(2, "\xa2\x01\xa0\x18\x63\x61A")...), 2),
			"record 2 was written by a later version of sallyport",
		},
	} {
		r := newReplica(t)
		err := r.Restore(bytes.NewReader(c.data))
		if !errors.Is(err, format.ErrVersion) || !strings.Contains(err.Error(), c.says) || r.Applied() != 0 {
			t.Errorf("%s: %v, at %d; want %q", name, err, r.Applied(), c.says)
		}
		// With any one byte corrupted, the snapshot must be reported as corrupt instead of as written by a later version. The case "format" is
		// skipped, because the checksum of an unknown format cannot be verified.
		for i := len(snapshotMagic); i < len(c.data) && name != "format"; i++ {
			flipped := bytes.Clone(c.data)
			flipped[i] ^= 1
			if err := r.Restore(bytes.NewReader(flipped)); !errors.Is(err, ErrSnapshot) || errors.Is(err, format.ErrVersion) {
				t.Errorf("%s, byte %d flipped: err = %v, want a report of corruption", name, i, err)
			}
		}
	}
}

func TestWaitsOnTheStateEndOnARelevantChangeOrOnCancellation(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	r := populated(t)
	v := r.Read()
	policies := v.WatchPolicies()
	revocations := v.WatchRevocations()
	credential := v.WatchCredential("crm:gateway")
	reached := make(chan error, 1)
	third := r.Applied() + 3
	go func() { reached <- r.WaitApplied(ctx, third) }()
	r.must(&PutPolicy{Policy: Policy{Name: "q", Cedar: "x"}})
	if err := policies.Wait(ctx); err != nil || revocations.Fired() || credential.Fired() {
		t.Fatalf("after a policy change: Wait = %v, revocation watch fired = %v, credential watch fired = %v; want nil, false, false",
			err, revocations.Fired(), credential.Fired())
	}
	r.must(&Revoke{Revocation: Revocation{ID: "rc", Kind: RevokeCredential, Subject: "crm:gateway"}})
	if !revocations.Fired() || !credential.Fired() {
		t.Fatal("the watches did not fire when the credential was revoked")
	}
	r.Advance(r.next + 1)
	if err := <-reached; err != nil {
		t.Fatal(err)
	}
	done, stop := context.WithCancel(ctx)
	stop()
	if err := r.WaitApplied(done, 1000); !errors.Is(err, context.Canceled) {
		t.Fatalf("WaitApplied with a cancelled context = %v, want context.Canceled", err)
	}
}
