package raftfsm

import (
	"bytes"
	"fmt"
	"io"
	"math/rand/v2"
	"testing"
)

const benchCredentials = 100_000

// manyCredentials returns a state with credentials of a realistic size: one JWT access token each, for a single region.
func manyCredentials(tb testing.TB, n int) *State {
	tb.Helper()
	s, err := New()
	if err != nil {
		tb.Fatal(err)
	}
	random := rand.New(rand.NewPCG(1, 2))
	tx := &txn{db: s.Read().db.Fork(), index: 1}
	for i := range n {
		sealed := make([]byte, 1200)
		for j := range sealed {
			sealed[j] = byte(random.Uint32())
		}
		upstream := fmt.Sprintf("u%d", i/100)
		c := &Credential{
			Meta: Meta{CreateIndex: uint64(i), ModifyIndex: uint64(i), CreateTime: 1_700_000_000_000, ModifyTime: 1_700_000_000_000},
			ID:   CredentialID(upstream, fmt.Sprintf("agent-%d", i)), Upstream: upstream, Subject: fmt.Sprintf("agent-%d", i),
			Grant: GrantClientCredentials, State: CredentialActive, Generation: 3, Sealed: map[string][]byte{"eu": sealed},
			Scheme: "Bearer", Header: "Authorization", ExpireTime: 1_700_000_000_000, RefreshTime: 1_700_000_000_000, UpstreamIndex: 7,
		}
		put(tx, tableCredentials, c)
	}
	s.publish(tx.db, uint64(n))
	return s
}

func BenchmarkSnapshotWrite(b *testing.B) {
	s := manyCredentials(b, benchCredentials)
	b.ReportAllocs()
	for b.Loop() {
		if err := s.Snapshot().Write(io.Discard); err != nil {
			b.Fatal(err)
		}
	}
	b.ReportMetric(float64(b.Elapsed().Seconds())/float64(b.N)/benchCredentials*1e6, "s/million")
}

func BenchmarkSnapshotRestore(b *testing.B) {
	var data bytes.Buffer
	if err := manyCredentials(b, benchCredentials).Snapshot().Write(&data); err != nil {
		b.Fatal(err)
	}
	s, err := New()
	if err != nil {
		b.Fatal(err)
	}
	b.ReportAllocs()
	for b.Loop() {
		if err := s.Restore(bytes.NewReader(data.Bytes())); err != nil {
			b.Fatal(err)
		}
	}
	b.ReportMetric(float64(b.Elapsed().Seconds())/float64(b.N)/benchCredentials*1e6, "s/million")
}
