package backup_test

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/cluster/backup"
	"github.com/sallyport-gateway/sallyport/cluster/revocation"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/retry"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func metaOf(archive []byte) backup.Meta { return must(backup.Verify(bytes.NewReader(archive))).Meta }

func openWith(archive []byte, kek *crypto.KEK) error { return (&sample{kek: kek}).open(archive) }

func await(ctx context.Context, t *testing.T, what string, holds func() bool) {
	t.Helper()
	for range retry.Poll(ctx, 20*time.Millisecond) {
		if holds() {
			return
		}
	}
	t.Fatalf("timed out waiting until %s", what)
}

func TestBackupCanBeDecryptedByEveryCurrentVoterAndNoOtherNode_Long(t *testing.T) {
	ctx := testContext(t)
	n1 := bootstrapMember(ctx, t, "n1", "eu")
	n1.addSampleRecords(ctx)
	n2, n3 := n1.join(ctx, "n2", "eu", raftfsm.RoleVoter), n1.join(ctx, "n3", "eu", raftfsm.RoleVoter)
	n4 := n1.join(ctx, "n4", "us", raftfsm.RoleEdge)
	check := func(when string, archive []byte, voters ...*member) {
		t.Helper()
		for _, m := range []*member{n1, n2, n3, n4} {
			want := crypto.ErrWrongKEK
			if slices.Contains(voters, m) {
				want = nil
			}
			if err := openWith(archive, m.kek); !errors.Is(err, want) {
				t.Errorf("%s, opening with the key of %s = %v, want %v", when, m.id, err, want)
			}
		}
	}
	first := n2.save(ctx)
	check("just after the joins", first, n1, n2, n3)

	n1.lead(ctx)
	must(n1.PromoteNode(ctx, "n4"))
	check("after a promotion", n1.save(ctx), n1, n2, n3, n4)

	oldKey := must(n1.Keys().Keyring(raftfsm.KeyringControl)).KeyID()
	await(ctx, t, "all have their votes", func() bool {
		return !slices.ContainsFunc(n1.Members(), func(m cluster.Member) bool { return !m.Voter })
	})
	n3.end()
	n1.lead(ctx)
	must(n1.RemoveNode(ctx, cluster.Removal{ID: "n2", Force: true}))
	check("just after a removal, with n3 down", n4.save(ctx), n1, n3, n4)
	await(ctx, t, "the old control key is retired", func() bool {
		return !slices.Contains(must(n1.Keys().Keyring(raftfsm.KeyringControl)).KeyIDs(), oldKey)
	})
	rotated := n4.save(ctx)
	check("after a rotation, with n3 down", rotated, n1, n3, n4)
	if metaOf(rotated).Exposed {
		t.Error("an archive from after the rotation is marked as exposed")
	}

	if err := n4.RecordBackup(ctx); err != nil {
		t.Fatal(err)
	}
	recorded := n4.Read().LastBackupTime()
	n1.restore(ctx, first, cluster.RestoreOptions{})
	check("after the restore of an older archive", n1.save(ctx), n1, n3, n4)
	if got := n1.Read().LastBackupTime(); got != recorded || got == 0 {
		t.Errorf("after a restore, the last backup has the time %d, want %d and not 0", got, recorded)
	}

	other := bootstrapMember(ctx, t, "n1", "eu")
	other.restore(ctx, n1.save(ctx), cluster.RestoreOptions{Keyrings: wrapFor(t, n1.save(ctx), n3.kek, other)})
	check("in a new cluster", other.save(ctx))
	if got := other.Read().LastBackupTime(); got != 0 {
		t.Errorf("a new cluster counts the old one's backup at %d, want none", got)
	}
}

func TestArchiveMetadataReportsThatItsKeysAreOutdatedAfterAVoterJoinsOrLeaves(t *testing.T) {
	s := newSample(t, 1)
	s.apply(t, &raftfsm.RaiseLevel{Time: 1, Level: raftfsm.Level12})
	s.apply(t, &raftfsm.PutJoinToken{Token: raftfsm.JoinToken{ID: "j", Role: raftfsm.RoleVoter, ExpireTime: 9, PublicKey: make([]byte, 32)}})
	s.apply(t, &raftfsm.AdmitNode{TokenID: "j", Wrapped: map[string][]byte{raftfsm.KeyringControl: {1}}, Node: raftfsm.Node{
		ID: "n2", Role: raftfsm.RoleVoter, Region: "eu", ClusterAddr: "n2:7443", WrapKey: []byte{2}, KeyHash: [32]byte{2}, Level: raftfsm.Level,
	}})
	if m := metaOf(s.write(t)); !slices.Equal(m.VotersLeftOut, []string{"n2"}) || m.Exposed || backup.AreKeysSettled(s.state.Read(), "n1") {
		t.Errorf("after a join, the archive has %+v, want n2 left out and the keys unsettled", m)
	}
	s.apply(t, &raftfsm.RemoveNode{ID: "n2"})
	if m := metaOf(s.write(t)); m.VotersLeftOut != nil || !m.Exposed || backup.AreKeysSettled(s.state.Read(), "n1") {
		t.Errorf("after a removal, the archive has %+v, want it exposed and the keys unsettled", m)
	}
}

// Edges and anyone who reads an archive know a voter's public key, so that key alone must not be enough to write an accepted archive.
func TestArchiveCannotBeForgedWithOnlyAVotersPublicKey(t *testing.T) {
	s := newSample(t, 1)
	genuine := must(s.kek.BackupRecipient("c1"))
	for name, c := range map[string]struct {
		proof crypto.Secret
		want  error
	}{
		"the voter's proof":       {genuine.Proof, nil},
		"no proof":                {crypto.Secret{}, backup.ErrForged},
		"another cluster's proof": {must(s.kek.BackupRecipient("c2")).Proof, backup.ErrForged},
	} {
		entries := unpack(t, s.content)
		archiveKey := must(s.kek.UnwrapArchiveKey("c1", entries[1].content))
		entries[1].content = must(crypto.BackupRecipient{PublicKey: genuine.PublicKey, Proof: c.proof}.Wrap(archiveKey))
		if err := s.open(pack(t, s.seal(t, entries))); !errors.Is(err, c.want) {
			t.Errorf("with %s, opening = %v, want %v", name, err, c.want)
		}
	}
}

func TestBackupOfAStoppedVoterIncludesItsSnapshotLogAndPendingRevocations_Long(t *testing.T) {
	ctx := testContext(t)
	n1 := bootstrapMember(ctx, t, "n1", "eu")
	n1.addSampleRecords(ctx)
	// Restore a backup only to make Raft write a snapshot, which the backup of the stopped voter must then read.
	n1.restore(ctx, n1.save(ctx), cluster.RestoreOptions{})
	edge := n1.join(ctx, "e1", "eu", raftfsm.RoleEdge)
	n1.issue(ctx, "kept", "A")
	n1.issue(ctx, "revoked", "A")
	edge.end()
	n1.end()
	r := raftfsm.Revocation{ID: "r1", Kind: raftfsm.RevokeToken, Subject: "revoked", Origin: "n1", OriginIndex: n1.State().Applied()}
	must(n1.Pending().Add(must(revocation.Sign(r, time.Now().UnixMilli(), n1.Identity().Key, n1.Identity().Chain()))))

	prepare := func(m *member, kek *crypto.KEK) (*backup.Writer, error) {
		stopped := must(cluster.OpenStopped(m.dir))
		defer stopped.Close()
		return stopped.Backup(ctx, kek, "", "test")
	}
	if _, err := prepare(edge, edge.kek); err == nil || !strings.Contains(err.Error(), "is an edge") {
		t.Errorf("Backup of a stopped edge = %v, want a refusal", err)
	}
	if _, err := prepare(n1, edge.kek); !errors.Is(err, crypto.ErrWrongKEK) {
		t.Errorf("Backup with another key = %v, want ErrWrongKEK", err)
	}
	var archive bytes.Buffer
	if err := must(prepare(n1, n1.kek)).Write(&archive); err != nil {
		t.Fatal(err)
	}
	other := bootstrapMember(ctx, t, "o1", "eu")
	got := other.restore(ctx, archive.Bytes(), cluster.RestoreOptions{Keyrings: wrapFor(t, archive.Bytes(), n1.kek, other), KeepTokens: true})
	other.checkSampleRecords(ctx, got.Index)
	if !other.acceptsToken("kept") || other.acceptsToken("revoked") {
		t.Errorf("the kept token is valid: %v, the revoked one: %v; want only the first",
			other.acceptsToken("kept"), other.acceptsToken("revoked"))
	}
	n1.restart(ctx, "eu")
}
