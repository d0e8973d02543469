package raftfsm

import (
	"errors"
	"fmt"
	"strings"
	"testing"
)

// restore restores a backup into the state of r, and returns the result as a new replica. The parameter keep sets the option KeepTokens.
func restore(t *testing.T, r *replica, archive []byte, keep bool) *replica {
	t.Helper()
	s, err := Merge(r.State, restored(t, archive).State, MergeOptions{KeepTokens: keep, Time: 1000, Reseal: sameValue})
	if err != nil {
		t.Fatal(err)
	}
	return restored(t, written(t, s))
}

func usable(v View, token string) bool {
	t, ok := v.GatewayToken(token)
	return ok && valid(v, t)
}

func TestRestoreKeepsRevocationsMadeAfterTheBackup(t *testing.T) {
	const credential = "crm:gateway"
	revoke := func(kind SubjectKind, subject string) Command {
		return &Revoke{Time: 8, Revocation: Revocation{ID: "since", Kind: kind, Subject: subject}}
	}
	again := func(generation uint64) Command {
		return &PutUpstream{Upstream: Upstream{Name: "crm", Grant: GrantStatic}, Credential: &Credential{
			ID: credential, Upstream: "crm", Subject: SubjectGateway, Generation: generation, State: CredentialActive, Sealed: regional("new"),
		}}
	}
	purge := &Purge{ExpiredBefore: 9, RecordedBefore: 900}
	remove := &DeleteAgent{Time: 8, Name: "FinanceAgent", RevocationID: "since"}
	fetched := &PutCredential{Credential: Credential{
		ID: "erp:gateway", Upstream: "erp", Subject: SubjectGateway, Generation: 1, UpstreamIndex: 9, State: CredentialActive,
		Sealed: regional("x"),
	}}
	for _, c := range []struct {
		name  string
		since []Command
		token bool // whether the token is usable after a restore with KeepTokens
		state CredentialState
		// fresh is the expected state of the credential "erp:gateway" after the restore. The backup does not contain that credential.
		fresh CredentialState
	}{
		{"nothing", nil, true, CredentialActive, ""},
		{"token revoked", []Command{revoke(RevokeToken, "t2")}, false, CredentialActive, ""},
		{"token revoked, revocation purged", []Command{revoke(RevokeToken, "t2"), purge}, false, CredentialActive, ""},
		{"another token revoked", []Command{token("t3", "FinanceAgent", 3), revoke(RevokeToken, "t3")}, true, CredentialActive, ""},
		{"agent changed", []Command{&PutAgent{Agent: Agent{Name: "FinanceAgent"}}}, true, CredentialActive, ""},
		{"agent revoked", []Command{revoke(RevokeAgent, "FinanceAgent")}, false, CredentialActive, ""},
		{"agent revoked, revocation purged", []Command{revoke(RevokeAgent, "FinanceAgent"), purge}, false, CredentialActive, ""},
		{
			"agent revoked, another token issued",
			[]Command{revoke(RevokeAgent, "FinanceAgent"), token("t3", "FinanceAgent", 3)},
			false,
			CredentialActive, "",
		},
		{"agent deleted", []Command{remove}, false, CredentialActive, ""},
		{"agent deleted, revocation purged", []Command{remove, purge}, false, CredentialActive, ""},
		{"agent deleted and made again", []Command{remove, purge, &PutAgent{Agent: Agent{Name: "FinanceAgent"}}}, false, CredentialActive, ""},
		{"credential revoked", []Command{revoke(RevokeCredential, credential)}, true, CredentialRevoked, ""},
		{"credential revoked, revocation purged", []Command{revoke(RevokeCredential, credential), purge}, true, CredentialRevoked, ""},
		{"credential revoked, granted anew", []Command{revoke(RevokeCredential, credential), again(3)}, true, CredentialRevoked, ""},
		{
			"credential revoked, granted anew, revocation purged",
			[]Command{revoke(RevokeCredential, credential), again(3), purge},
			true,
			CredentialRevoked, "",
		},
		{
			"credential revoked, upstream deleted",
			[]Command{revoke(RevokeCredential, credential), &DeleteUpstream{Name: "crm"}},
			true,
			CredentialRevoked, "",
		},
		{"upstream deleted", []Command{&DeleteUpstream{Name: "crm"}}, true, CredentialActive, ""},
		{"credential replaced", []Command{again(2)}, true, CredentialActive, ""},
		{"credential obtained", []Command{fetched}, true, CredentialActive, ""},
		{
			"credential obtained and revoked",
			[]Command{fetched, revoke(RevokeCredential, "erp:gateway")},
			true, CredentialActive,
			CredentialRevoked,
		},
		{
			"credential obtained and revoked, revocation purged",
			[]Command{fetched, revoke(RevokeCredential, "erp:gateway"), purge},
			true,
			CredentialActive, CredentialRevoked,
		},
		{
			"credential obtained and revoked, upstream deleted",
			[]Command{fetched, revoke(RevokeCredential, "erp:gateway"), &DeleteUpstream{Name: "erp"}},
			true, CredentialActive, CredentialRevoked,
		},
	} {
		for _, keep := range []bool{false, true} {
			t.Run(fmt.Sprint(c.name, ", keep tokens ", keep), func(t *testing.T) {
				r := populated(t)
				r.must(token("t2", "FinanceAgent", 2), &PutUpstream{Upstream: Upstream{
					Name: "erp", Grant: GrantClientCredentials, ClientSecret: []byte("s"), SecretGeneration: 1,
				}})
				archive := snapshotOf(t, r.State)
				sessionStart := r.Applied()
				r.must(c.since...)
				keepsNewer := keep && usable(r.Read(), "t3")
				m := restore(t, r, archive, keep)
				v := m.Read()
				if usable(v, "t1") || usable(v, "t3") != keepsNewer || usable(v, "t2") != (keep && c.token) {
					t.Errorf("usable tokens: t1 %v, t2 %v, t3 %v; want false, %v, %v",
						usable(v, "t1"), usable(v, "t2"), usable(v, "t3"), keep && c.token, keepsNewer)
				}
				// A revoked or deleted agent must be blocked after the restore, and its earlier MCP sessions must be refused. The gateway decides that
				// by comparing the Raft log index at which a session began with that of the agent's revocation.
				a, _ := v.Agent("FinanceAgent")
				ended := strings.HasPrefix(c.name, "agent revoked") || strings.HasPrefix(c.name, "agent deleted")
				if a.IsBlocked() != ended {
					t.Errorf("the agent is blocked = %v, want %v", a.IsBlocked(), ended)
				}
				if refused, want := v.Revoked(RevokeAgent, a.Name, sessionStart), !keep || ended; refused != want {
					t.Errorf("sessions from before are refused: %v, want %v", refused, want)
				}
				if v.state(credential) != c.state || v.state("erp:gateway") != c.fresh {
					t.Errorf("credential is %q, want %q, the other %q, want %q", v.state(credential), c.state, v.state("erp:gateway"), c.fresh)
				}
				// A token that is issued after the restore works, and can be revoked as usual.
				m.must(token("later", "FinanceAgent", 4))
				if !usable(m.Read(), "later") {
					t.Error("a token that was issued after the restore is refused")
				}
				m.must(&Revoke{Revocation: Revocation{ID: "end", Kind: RevokeAgent, Subject: "FinanceAgent"}})
				if v := m.Read(); usable(v, "later") || usable(v, "t2") {
					t.Error("a token outlived the revocation of its agent")
				}
			})
		}
	}
}

// A token that one restore has dropped must stay invalid after the next restore.
func TestSecondRestoreDoesNotReviveTokensThatTheFirstRevoked(t *testing.T) {
	r := populated(t)
	r.must(token("t2", "FinanceAgent", 2))
	first := snapshotOf(t, r.State)
	r.must(&PutAgent{Agent: Agent{Name: "Later"}}, token("t3", "Later", 3))
	second := snapshotOf(t, r.State)
	r = restore(t, r, first, true)
	if v := r.Read(); !usable(v, "t2") || usable(v, "t3") {
		t.Fatalf("after the first restore, t2 usable = %v and t3 usable = %v, want true, false", usable(v, "t2"), usable(v, "t3"))
	}
	r = restore(t, r, second, true)
	c, _ := r.Read().Cluster()
	if v := r.Read(); !usable(v, "t2") || usable(v, "t3") || c.Incarnation != 2 {
		t.Fatalf("after the second restore, t2 usable = %v, t3 usable = %v, incarnation %d; want true, false, 2",
			usable(v, "t2"), usable(v, "t3"), c.Incarnation)
	}
	if r = restore(t, restore(t, r, second, false), second, true); usable(r.Read(), "t2") {
		t.Fatal("a token that a restore revoked came back with the next one")
	}
}

// A node may accept a revocation before a backup is restored, and submit it to the leader only afterwards.
func TestRevocationSubmittedAfterARestoreStillTakesEffect(t *testing.T) {
	r := populated(t)
	r.must(&Revoke{Time: 8, Revocation: Revocation{ID: "old", Kind: RevokeAgent, Subject: "FinanceAgent"}}, token("t2", "FinanceAgent", 2))
	archive := snapshotOf(t, r.State)
	r.must(&Purge{RecordedBefore: 100})
	late := Revocation{ID: "late", Kind: RevokeAgent, Subject: "FinanceAgent", Origin: "node-e", OriginIndex: r.Applied()}
	m := restore(t, r, archive, true)
	if old, ok := m.Read().Revocation("old"); !ok || old.CreateIndex != 8 || !usable(m.Read(), "t2") {
		t.Fatalf("purged revocation after the merge = %+v, t2 usable = %v; want it back at index 8, and true", old, usable(m.Read(), "t2"))
	}
	m.must(&Revoke{Revocation: late})
	if usable(m.Read(), "t2") {
		t.Fatal("the restore superseded a revocation")
	}
}

func TestRestoringAnotherClustersBackupKeepsTheTargetClustersNodes(t *testing.T) {
	archive := populated(t)
	archive.must(
		token("t2", "FinanceAgent", 2), &Revoke{Revocation: Revocation{ID: "r2", Kind: RevokeAgent, Subject: "FinanceAgent"}},
		token("t3", "FinanceAgent", 3),
	)
	archive.must(
		joinToken("used", RoleEdge), joinToken("unused", RoleEdge), admit("used", member("node-z", RoleEdge, "eu")), &RemoveNode{ID: "node-z"},
	)
	fresh := newReplica(t)
	c := founding()
	c.Cluster.ID = "c2"
	fresh.must(c, &PutAdminToken{Token: AdminToken{ID: "mine", Role: "owner", Hash: hashOf(99)}})
	for _, keep := range []bool{false, true} {
		v := restore(t, fresh, snapshotOf(t, archive.State), keep).Read()
		foreign, _ := v.AdminToken("a1")
		mine, _ := v.AdminToken("mine")
		if usable(v, "t1") || usable(v, "t2") || usable(v, "t3") != keep || (foreign.RevokedIndex == 0) != keep || mine.RevokedIndex != 0 {
			t.Errorf("keep tokens %v: usable t1 %v, t2 %v, t3 %v, admin tokens %+v and %+v; want only the archive's tokens to depend on keep",
				keep, usable(v, "t1"), usable(v, "t2"), usable(v, "t3"), foreign, mine)
		}
		a, _ := v.Agent("FinanceAgent")
		if a.CreateIndex <= fresh.Applied() || v.Index() != fresh.Applied()+archive.Applied()+1 {
			t.Errorf("restored agent has index %d, want above the log's %d; merged index = %d, want the sum of both logs plus 1",
				a.CreateIndex, fresh.Applied(), v.Index())
		}
		cl, _ := v.Cluster()
		removed, known := v.Node("node-z")
		used, _ := v.JoinToken("used")
		_, unused := v.JoinToken("unused")
		if cl.ID != "c2" || cl.Incarnation != 1 || !known || !removed.Removed() || used == nil || used.UsedBy != "node-z" || unused ||
			count(v.RevocationsAfter(fresh.Applied())) != 2 {
			t.Errorf("cluster %+v, removed node %+v, used token %+v, unused token present = %v; want c2 with the archive's removals and uses",
				cl, removed, used, unused)
		}
	}
	// The backup comes from a cluster that removed its own "node-z". Restoring it must not remove this cluster's node of the same name.
	fresh.must(joinToken("join", RoleEdge), admit("join", member("node-z", RoleEdge, "eu")))
	if n, _ := restore(t, fresh, snapshotOf(t, archive.State), false).Read().Node("node-z"); n.Removed() {
		t.Error("a restore removed a member")
	}
}

// After a cluster recovers from losing most of its voters, its Raft log and a backup may have different entries at the same indexes.
func TestRestoreOfABackupFromADivergedLogKeepsAllRevocations(t *testing.T) {
	left, right := populated(t), populated(t)
	left.must(
		token("t2", "FinanceAgent", 2), &Revoke{Revocation: Revocation{ID: "left", Kind: RevokeToken, Subject: "t2"}},
		token("t3", "FinanceAgent", 3),
	)
	right.must(token("t3", "FinanceAgent", 3), &Revoke{Revocation: Revocation{ID: "right", Kind: RevokeAgent, Subject: "FinanceAgent"}})
	right.must(token("t4", "FinanceAgent", 4), &Barrier{})
	v := restore(t, right, snapshotOf(t, left.State), true).Read()
	for _, id := range []string{"left", "right"} {
		if _, ok := v.Revocation(id); !ok {
			t.Errorf("revocation %s is gone", id)
		}
	}
	if count(v.RevocationsAfter(0)) != 3 || v.Index() != left.Applied()+right.Applied()+1 {
		t.Errorf("%d revocations at index %d, want 3 at the sum of both logs plus 1", count(v.RevocationsAfter(0)), v.Index())
	}
	for _, id := range []string{"t1", "t2", "t3"} {
		if usable(v, id) {
			t.Errorf("the revoked token %s is usable after the merge", id)
		}
	}
}

func TestRestoreOmitsValuesThatCannotBeDecrypted(t *testing.T) {
	r := populated(t)
	r.must(&PutUpstream{Upstream: Upstream{Name: "erp", Grant: GrantClientCredentials, ClientSecret: []byte("s"), SecretGeneration: 4}})
	archive := restored(t, snapshotOf(t, r.State))
	for generation := range uint64(3) {
		r.must(&PutCredential{Credential: Credential{
			ID: "crm:gateway", Upstream: "crm", Subject: SubjectGateway, Generation: generation + 2, UpstreamIndex: 3, State: CredentialActive,
			Sealed: regional("x"),
		}})
	}
	s, err := Merge(r.State, archive.State, MergeOptions{
		Reseal: func(SealedValue) (map[string][]byte, error) { return nil, nil },
	})
	if err != nil {
		t.Fatal(err)
	}
	m := restored(t, written(t, s))
	c, _ := m.Read().Credential("crm:gateway")
	u, _ := m.Read().Upstream("erp")
	if c.State != CredentialEmpty || c.Generation != 5 || len(c.Sealed) != 0 || len(u.ClientSecret) != 0 || u.SecretGeneration != 4 {
		t.Fatalf("credential = %+v, upstream = %+v; want both without their secrets, in generations 5 and 4", c, u)
	}
	m.must(&PutUpstream{Upstream: Upstream{Name: "erp", Grant: GrantClientCredentials, ClientSecret: []byte("new"), SecretGeneration: 5}})
}

func TestRestoreEncryptsCredentialsOnlyForTheUpstreamsRegions(t *testing.T) {
	r := populated(t)
	r.must(&PutUpstream{Upstream: Upstream{Name: "crm", Grant: GrantStatic, Regions: []string{"eu"}}, Credential: &Credential{
		ID: "crm:gateway", Upstream: "crm", Subject: SubjectGateway, Generation: 2, State: CredentialActive, Sealed: regional("v"),
	}})
	s, err := Merge(r.State, r.State, MergeOptions{Reseal: func(SealedValue) (map[string][]byte, error) {
		return map[string][]byte{"eu": sealed(euKey, "v"), "us": sealed(70, "v"), "": []byte("v")}, nil
	}})
	if err != nil {
		t.Fatal(err)
	}
	if c, _ := restored(t, written(t, s)).Read().Credential("crm:gateway"); len(c.Sealed) != 1 || c.Sealed["eu"] == nil {
		t.Fatalf("sealed copies = %v, want only one for eu", c.Sealed)
	}
}

func TestRestoreRejectsInvalidInput(t *testing.T) {
	retired := func(SealedValue) (map[string][]byte, error) {
		return map[string][]byte{"": sealed(99, "x"), "eu": sealed(99, "x")}, nil
	}
	fails := errors.New("no key")
	failing := func(at SealedPlace) func(SealedValue) (map[string][]byte, error) {
		return func(v SealedValue) (map[string][]byte, error) {
			if v.Place == at {
				return nil, fails
			}
			return sameValue(v)
		}
	}
	far := populated(t)
	far.Advance(1 << 60)
	withSecret := populated(t)
	withSecret.must(&PutUpstream{Upstream: Upstream{Name: "erp", ClientSecret: []byte("secret"), SecretGeneration: 1}})
	for name, c := range map[string]struct {
		current, archive *replica
		reseal           func(SealedValue) (map[string][]byte, error)
		want             error // the expected error, or nil if any error is acceptable
	}{
		"no cluster here":                     {newReplica(t), populated(t), sameValue, nil},
		"no cluster in the archive":           {populated(t), newReplica(t), sameValue, nil},
		"an index that no log has":            {populated(t), far, sameValue, nil},
		"a value under a retired key":         {populated(t), populated(t), retired, ErrConflict},
		"a client secret under a retired key": {populated(t), withSecret, retired, ErrConflict},
		"a credential that fails":             {populated(t), populated(t), failing(SealedCredential), fails},
		"a client secret that fails":          {populated(t), withSecret, failing(SealedClientSecret), fails},
	} {
		s, err := Merge(c.current.State, c.archive.State, MergeOptions{Reseal: c.reseal})
		if err == nil || s != nil || (c.want != nil && !errors.Is(err, c.want)) {
			t.Errorf("%s: %v, want %v", name, err, c.want)
		}
	}
}

// Writes are paused while a backup is restored, but nodes still accept revocations, and submit them to the leader afterwards.
func TestAgentRevokedDuringARestoreIsBlockedAfterwards(t *testing.T) {
	for _, keep := range []bool{false, true} {
		r := populated(t)
		archive := snapshotOf(t, r.State)
		delayed := Revocation{ID: "delayed", Kind: RevokeAgent, Subject: "FinanceAgent", OriginIndex: r.Applied()}
		r.must(&Barrier{})
		r = restore(t, r, archive, keep)
		r.must(&Revoke{Time: 1100, Revocation: delayed})
		if a, _ := r.Read().Agent(delayed.Subject); !a.IsBlocked() {
			t.Errorf("with KeepTokens %v, the agent is %+v, want it blocked", keep, a)
		}
	}
}
