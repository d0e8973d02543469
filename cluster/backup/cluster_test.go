package backup_test

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"strings"
	"testing"
	"testing/iotest"

	"go.uber.org/goleak"

	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/cluster/backup"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// The test simulates the loss of a whole cluster. Only a backup archive and the key-encryption key of the node that wrote it remain.
func TestBackupOfALostClusterCanBeRestoredIntoANewCluster(t *testing.T) {
	ctx := testContext(t)
	old := bootstrapMember(ctx, t, "old1", "eu")
	old.addSampleRecords(ctx)
	old.issue(ctx, "t1", "A")
	archive := old.save(ctx)
	old.end()

	n1 := bootstrapMember(ctx, t, "new1", "us")
	n2, n3 := n1.join(ctx, "new2", "eu", raftfsm.RoleVoter), n1.join(ctx, "new3", "us", raftfsm.RoleEdge)
	before, _ := n1.Read().Cluster()

	n1.lead(ctx)
	_, err := n1.Restore(ctx, bytes.NewReader(archive), cluster.RestoreOptions{})
	if !errors.Is(err, crypto.ErrWrongKEK) || !strings.Contains(err.Error(), "old1") {
		t.Fatalf("restore without the archive's key = %v, want ErrWrongKEK that names old1", err)
	}
	if _, err := n2.Restore(ctx, bytes.NewReader(archive), cluster.RestoreOptions{}); !errors.Is(err, cluster.ErrNotLeader) {
		t.Fatalf("Restore on a follower = %v, want ErrNotLeader", err)
	}
	got := n1.restore(ctx, archive, cluster.RestoreOptions{Keyrings: wrapFor(t, archive, old.kek, n1)})
	if got.GatewayTokensRefused != 1 || got.Records.Agents != 2 || got.Records.Nodes != 3 || len(got.Lost) > 0 ||
		len(got.CredentialsEmpty) > 0 || got.Incarnation != 1 {
		t.Errorf("restore result = %+v, want 1 refused token, 2 agents, 3 nodes, incarnation 1 and no losses", got)
	}
	for _, m := range []*member{n1, n2, n3} {
		m.checkSampleRecords(ctx, got.Index)
		if m.acceptsToken("t1") {
			t.Errorf("%s accepts a token issued before the restore", m.id)
		}
		if c, _ := m.Read().Cluster(); c.ID != before.ID || !bytes.Equal(c.CACert, before.CACert) {
			t.Errorf("%s: the restore changed the cluster's id or CA", m.id)
		}
	}

	// The restore invalidated the old tokens, but a token that is issued after it must be accepted.
	n1.issue(ctx, "t2", "A")
	if err := n3.State().WaitApplied(ctx, n1.State().Applied()); err != nil || !n3.acceptsToken("t2") {
		t.Errorf("a token issued after the restore is refused (err %v)", err)
	}
	got = n1.restore(ctx, archive, cluster.RestoreOptions{Keyrings: wrapFor(t, archive, old.kek, n1), KeepTokens: true})
	if got.Incarnation != 2 {
		t.Errorf("incarnation %d after the second restore, want 2", got.Incarnation)
	}
	for _, m := range []*member{n1, n2, n3} {
		m.checkSampleRecords(ctx, got.Index)
	}
	if n1.acceptsToken("t2") {
		t.Error("a token that is not in the archive is still accepted")
	}
}

func TestRestoreWithKeepTokensKeepsUnrevokedTokens(t *testing.T) {
	ctx := testContext(t)
	old := bootstrapMember(ctx, t, "old1", "eu")
	old.addSampleRecords(ctx)
	old.issue(ctx, "t1", "A")
	old.issue(ctx, "t2", "B")
	old.revoke(ctx, raftfsm.RevokeToken, "t2")
	archive := old.save(ctx)

	n := bootstrapMember(ctx, t, "new1", "us")
	got := n.restore(ctx, archive, cluster.RestoreOptions{Keyrings: wrapFor(t, archive, old.kek, n), KeepTokens: true})
	if !n.acceptsToken("t1") || n.acceptsToken("t2") || got.GatewayTokensRefused != 0 {
		t.Errorf("t1 valid = %v, t2 valid = %v, result %+v; want only t1 valid and no token counted as refused",
			n.acceptsToken("t1"), n.acceptsToken("t2"), got)
	}
	n.restart(ctx, "us")
	n.checkSampleRecords(ctx, got.Index)
	if !n.acceptsToken("t1") {
		t.Error("the kept token is refused after a restart")
	}
	n.issue(ctx, "t3", "A")
}

func TestRestoreDoesNotUndoRevocations(t *testing.T) {
	ctx := testContext(t)
	n1 := bootstrapMember(ctx, t, "n1", "eu")
	n1.addSampleRecords(ctx)
	n2 := n1.join(ctx, "n2", "eu", raftfsm.RoleVoter)
	n1.issue(ctx, "t1", "A")
	n1.issue(ctx, "t2", "A")
	n1.issue(ctx, "t3", "B")
	archive := n1.save(ctx)
	n1.revoke(ctx, raftfsm.RevokeToken, "t1")
	n1.revoke(ctx, raftfsm.RevokeAgent, "B")
	n1.revoke(ctx, raftfsm.RevokeCredential, raftfsm.CredentialID("mail", raftfsm.SubjectGateway))
	n1.apply(ctx, &raftfsm.PutAgent{Agent: raftfsm.Agent{Name: "C"}})

	// The archive is restored into the cluster that wrote it and still has its keys, so the option Keyrings is not needed.
	got := n1.restore(ctx, archive, cluster.RestoreOptions{KeepTokens: true})
	if len(got.CredentialsRevoked) != 1 || got.GatewayTokensRefused != 2 {
		t.Errorf("restore result = %+v, want 1 revoked credential and 2 refused tokens", got)
	}
	for _, m := range []*member{n1, n2} {
		if err := m.State().WaitApplied(ctx, got.Index); err != nil {
			t.Fatal(err)
		}
		if m.acceptsToken("t1") || m.acceptsToken("t3") || !m.acceptsToken("t2") {
			t.Errorf("%s: valid tokens: t1 %v, t2 %v, t3 %v, want only t2", m.id, m.acceptsToken("t1"), m.acceptsToken("t2"), m.acceptsToken("t3"))
		}
		c, _ := m.Read().Credential(raftfsm.CredentialID("mail", raftfsm.SubjectGateway))
		if c.State != raftfsm.CredentialRevoked || len(c.Sealed) > 0 {
			t.Errorf("%s: the credential is %s, want it revoked and without a secret", m.id, c.State)
		}
		if _, ok := m.Read().Agent("C"); ok {
			t.Errorf("%s: an agent created after the backup survived the restore", m.id)
		}
	}
}

// An archive must contain the state at one point in time, including all writes acknowledged before the backup began.
func TestBackupIsConsistentDuringConcurrentWrites(t *testing.T) {
	ctx := testContext(t)
	n := bootstrapMember(ctx, t, "n1", "eu")
	n.addSampleRecords(ctx)
	stop, stopped := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(stopped)
		for i := 0; ; i++ {
			select {
			case <-stop:
				return
			default:
			}
			for _, name := range []string{"first", "second"} {
				if _, err := n.Apply(ctx, &raftfsm.PutAgent{Agent: raftfsm.Agent{Name: fmt.Sprintf("%s-%d", name, i)}}); err != nil {
					t.Error(err)
					return
				}
			}
		}
	}()
	for i := range 10 {
		name := fmt.Sprintf("mark-%d", i)
		n.apply(ctx, &raftfsm.PutAgent{Agent: raftfsm.Agent{Name: name}})
		archive := n.save(ctx)
		a, err := backup.Verify(bytes.NewReader(archive))
		if err != nil {
			t.Fatal(err)
		}
		state, err := a.Load(bytes.NewReader(archive))
		if err != nil {
			t.Fatal(err)
		}
		v := state.Read()
		if _, ok := v.Agent(name); !ok {
			t.Error("a write acknowledged before the backup is missing from it")
		}
		first, second := 0, 0
		for agent := range v.Agents() {
			if strings.HasPrefix(agent.Name, "first-") {
				first++
			} else if strings.HasPrefix(agent.Name, "second-") {
				second++
			}
		}
		if first != second && first != second+1 {
			t.Errorf("the backup has %d first and %d second writes of the pairs, want at most one incomplete pair", first, second)
		}
	}
	close(stop)
	<-stopped
}

func TestRestoreKeepsConcurrentlyAcknowledgedRevocations(t *testing.T) {
	ctx := testContext(t)
	n := bootstrapMember(ctx, t, "n1", "eu")
	n.addSampleRecords(ctx)
	archive := n.save(ctx)
	stop, revoked := make(chan struct{}), make(chan []string, 1)
	go func() {
		var done []string
		for i := 0; ; i++ {
			select {
			case <-stop:
				revoked <- done
				return
			default:
			}
			r := raftfsm.Revocation{ID: fmt.Sprintf("r%d", i), Kind: raftfsm.RevokeAgent, Subject: "A"}
			_, err := n.Apply(ctx, &raftfsm.Revoke{Time: 1, Revocation: r})
			if err == nil {
				done = append(done, r.ID)
			} else if !errors.Is(err, cluster.ErrUnknownOutcome) && !errors.Is(err, raftfsm.ErrExists) {
				t.Errorf("write during a restore = %v, want ErrUnknownOutcome or ErrExists", err)
			}
		}
	}()
	for range 5 {
		n.restore(ctx, archive, cluster.RestoreOptions{})
	}
	close(stop)
	for _, id := range <-revoked {
		if _, ok := n.Read().Revocation(id); !ok {
			t.Errorf("the acknowledged revocation %s is lost", id)
		}
	}
}

func TestAnyVoterButNoEdgeCanCreateABackup(t *testing.T) {
	ctx := testContext(t)
	n := bootstrapMember(ctx, t, "n1", "eu")
	n.addSampleRecords(ctx)
	edge, voter := n.join(ctx, "e1", "us", raftfsm.RoleEdge), n.join(ctx, "n2", "us", raftfsm.RoleVoter)
	if _, err := edge.Backup(ctx); !errors.Is(err, cluster.ErrEdge) {
		t.Errorf("Backup on an edge = %v, want ErrEdge", err)
	}
	// A backup from a voter that is not the leader must include the latest acknowledged write, and be decryptable with that voter's key.
	n.apply(ctx, &raftfsm.PutAgent{Agent: raftfsm.Agent{Name: "late"}})
	archive := voter.save(ctx)
	a, err := backup.Verify(bytes.NewReader(archive))
	if err != nil {
		t.Fatal(err)
	}
	keys, err := a.Unwrap(voter.kek)
	if err != nil {
		t.Fatal(err)
	}
	if err := a.Authenticate(keys); err != nil {
		t.Fatal(err)
	}
	state, err := a.Load(bytes.NewReader(archive))
	if err != nil {
		t.Fatal(err)
	}
	if _, ok := state.Read().Agent("late"); !ok {
		t.Error("a write acknowledged before the backup is missing from it")
	}
	if got, err := keys.OpenAll(state.Read()); err != nil || got.Failed > 0 || got.Opened < 4 {
		t.Errorf("OpenAll = %+v, want at least 4 opened and 0 failed", got)
	}
}

// Restore must return the right error for each invalid archive, and leave the cluster's state unchanged.
func TestRestoreRefusesInvalidArchives(t *testing.T) {
	ctx := testContext(t)
	n := bootstrapMember(ctx, t, "n1", "eu")
	n.addSampleRecords(ctx)
	archive := n.save(ctx)
	n.apply(ctx, &raftfsm.PutAgent{Agent: raftfsm.Agent{Name: "late"}})
	n.issue(ctx, "t1", "late")
	other := bootstrapMember(ctx, t, "o1", "eu")
	flipped := bytes.Clone(archive)
	flipped[len(flipped)/2] ^= 1
	for name, test := range map[string]struct {
		archive []byte
		sent    map[string][]byte
		want    error
	}{
		"nothing":     {nil, nil, backup.ErrNoBackup},
		"text":        {[]byte("this is text"), nil, backup.ErrNoBackup},
		"cut":         {archive[:len(archive)-5], nil, backup.ErrDamaged},
		"a flip":      {flipped, nil, backup.ErrDamaged},
		"more":        {append(bytes.Clone(archive), 0), nil, backup.ErrDamaged},
		"other keys":  {archive, wrapFor(t, other.save(ctx), other.kek, n), backup.ErrForged},
		"no keyring":  {archive, map[string][]byte{"control": []byte("x")}, crypto.ErrDamagedKeyring},
		"another KEK": {other.save(ctx), nil, crypto.ErrWrongKEK},
	} {
		if _, err := n.Restore(ctx, bytes.NewReader(test.archive), cluster.RestoreOptions{Keyrings: test.sent}); !errors.Is(err, test.want) {
			t.Errorf("%s: %v, want %v", name, err, test.want)
		}
		if c, _ := n.Read().Cluster(); c.Incarnation != 0 {
			t.Errorf("%s: the invalid archive was restored", name)
		}
		if _, exists := n.Read().Agent("late"); !exists || !n.acceptsToken("t1") {
			t.Errorf("%s: an agent or its token from after the backup is gone", name)
		}
	}
	broken := errors.New("the connection broke")
	_, err := n.Restore(ctx, io.MultiReader(bytes.NewReader(archive[:100]), iotest.ErrReader(broken)), cluster.RestoreOptions{})
	if !errors.Is(err, broken) {
		t.Errorf("Restore from a failing reader = %v, want the reader's error", err)
	}
	if left, err := filepath.Glob(filepath.Join(n.dir, "restore-*")); err != nil || len(left) > 0 {
		t.Errorf("temporary files = %v (err %v), want none", left, err)
	}
}
