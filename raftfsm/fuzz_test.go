package raftfsm

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"slices"
	"testing"
)

// everyCommand returns an example of each command type, written to act on the records in the fuzz tests' initial state.
func everyCommand() []Command {
	cluster := founding()
	removed := ring(KeyringControl, controlKey, "node-a")
	removed.Keys = append(removed.Keys, KeyringKey{ID: 50})
	next := cluster.Cluster
	next.CAGeneration = 2
	next.CAKey = sealed(controlKey, "new")
	next.Incarnation = 1
	next.NextCA, next.NextCAKey = []byte("next"), sealed(controlKey, "next")
	next.GossipKeys = append([]GossipKey{{Generation: 2, Sealed: sealed(sessionKey, "new")}}, next.GossipKeys...)
	zero := uint64(0)
	commands := []Command{
		cluster,
		&PutAgent{Agent: Agent{Name: "a"}, Expect: &zero},
		&DeleteAgent{Name: "FinanceAgent", RevocationID: "r2"},
		&PutUpstream{
			Upstream: Upstream{Name: "crm", ClientSecret: sealed(controlKey, "s"), SecretGeneration: 1, Regions: []string{"eu"}},
			Credential: &Credential{
				ID: "crm:gateway", Upstream: "crm", Subject: SubjectGateway, Generation: 2, State: CredentialActive, Sealed: regional("t"),
			},
		},
		&DeleteUpstream{Name: "crm"},
		sealQuery("crm", 3, "https://crm.example/mcp", "k"),
		&NoteFailures{Upstream: "crm", UpstreamIndex: 3, Failures: 1, Reason: FailureRejected, Problem: "it answers with status 401"},
		&PutClientIDKey{Sealed: sealed(controlKey, "key")},
		&BarPod{Node: "node-a", Pod: "pod-a"},
		&PutApproval{Approval: Approval{ID: "a1", Agent: "FinanceAgent", Approvers: []string{"user"}, ExpireTime: 90}, Arguments: []byte{1}},
		reserve("node-a", 1, 10, 25),
		&PutLastError{Upstream: "crm", Index: 3, Error: LastError{Time: 70, Message: "invalid_scope"}},
		&PutPolicy{Policy: Policy{Name: "q", Cedar: "forbid(principal,action,resource);"}},
		&DeletePolicy{Name: "p"},
		stage("rev-1", 0, step(&DeletePolicy{Name: "p"}, 4)),
		&CommitChange{Revision: Revision{ID: "rev-2"}, Part: Part{Steps: []Step{step(&DeletePolicy{Name: "p"}, 4)}, Edits: []Edit{{Name: "p"}}}},
		token("x", "FinanceAgent", 7),
		&PutAdminToken{Token: AdminToken{ID: "a2", Role: "viewer", Hash: hashOf(8)}},
		&PutCredential{Credential: Credential{
			ID: "crm:gateway", Upstream: "crm", Subject: SubjectGateway, Generation: 2, UpstreamIndex: 3, State: CredentialActive,
			Sealed: regional("t"),
		}},
		&Revoke{Revocation: Revocation{ID: "r2", Kind: RevokeAgent, Subject: "FinanceAgent", Origin: "node-a", OriginIndex: 2}},
		&Purge{ExpiredBefore: 100, RecordedBefore: 100},
		&Barrier{Node: "node-a"},
		&PutCluster{Cluster: next},
		joinToken("new", RoleEdge, "eu"),
		&DeleteJoinToken{ID: "join"},
		admit("join", member("node-b", RoleEdge, "eu"), KeyringSession, KeyringData("eu")),
		&PutNode{Node: member("node-a", RoleEdge, "eu")},
		&RemoveNode{ID: "node-a"},
		&PutServingLimit{Node: "node-a", Limit: ServingLimit{StaleTime: 1, StopTime: 2}},
		&PutKeyring{Keyring: removed},
		&Reseal{Place: SealedCredential, ID: "crm:gateway", Slot: "eu", Old: sum([]byte("s")), New: []byte("t"), Generation: 1},
		&Reseal{Place: SealedCAKey, Old: sum(cluster.Cluster.CAKey), New: sealed(controlKey, "again")},
	}
	return slices.Concat(commands, everyPeopleCommand(), everyAccessCommand())
}

// everyPeopleCommand returns an example of each command type that concerns users and their connected accounts.
func everyPeopleCommand() []Command {
	forAnn := token("y", "FinanceAgent", 17)
	forAnn.Token.User = ann
	return []Command{
		&PutSettings{Settings: Settings{Name: SettingsName, PublicURL: "https://other.example", Networks: []string{"10.0.0.0/8"}}},
		provider("corp", 2),
		&PutUser{User: userOf("corp", "carol")},
		loginFlow("fresh", "corp"),
		connectFlow("another", bob),
		take("open", "c3"),
		session("s2", 2, "signing", "c2"),
		&TouchSession{Time: 100, ID: "s1", IdleTime: 300},
		connect("connecting", "c2", bob, 1, "other"),
		forAnn,
		begin("a1"),
		&RequestRefresh{Time: 100, Credential: annLedger, Generation: 1},
		complete("a1", RefreshRenewed),
		complete("a1", RefreshUncertain),
		again("a2"),
		registration("again", 2),
		&Reseal{Place: SealedSecret, ID: IdentityProviderSecret("other"), Old: sum([]byte("s")), New: []byte("t"), Generation: 1},
		&PutPendingTokenRevocation{ID: RefreshSecret("notes:"+UserSubject(ann), 1), DueTime: 300},
		&AddPendingTokenRevocation{
			PendingTokenRevocation: PendingTokenRevocation{ID: StrayToken("notes:"+UserSubject(ann), "a1"), Generation: 1, RevocationURL: "r"},
			Token:                  sealed(controlKey, "t"),
		},
		&EndPendingTokenRevocation{ID: RefreshSecret("notes:"+UserSubject(ann), 1)},
		&StartSignInChecks{Time: 100, Provider: "corp"},
		&UpdateUserClaims{Time: 100, User: ann, Generation: 1, Groups: []string{"staff"}, GroupsKnown: true},
		&ConfirmUserClaims{Time: 100, Users: []ConfirmedClaims{{User: ann, ObtainTime: 90, HasGroups: true}}},
		putMark("hr", "read", 100, 10),
		putServerSessions(openServerSession("s", "n1", 0)),
		&BeginSubmission{Submission: Submission{Sender: "at-1", Value: "v", Request: "r", Time: 1}},
		&FinishSubmission{Sender: "at-1", Value: "v", Request: "r", Outcome: &SubmissionOutcome{Text: "done"}},
		&TryRefreshTokens{Time: 100},
		&EndSession{ID: "s1"},
		&PutBackupKey{Key: BackupKey{Node: "node-a", KEK: "1f", PublicKey: []byte("public"), Proof: sealed(controlKey, "proof")}},
		&RecordBackup{Time: 100},
		&NoteProvisioningRefusal{Provider: "corp", Time: 100},
		&PutAnnounced{Announced: Announced{Failing: map[string][]string{"disk": {"a"}}, Tools: map[string]ToolsAnnounced{"crm": {1, 100}}}},
		&DeactivateDormantSCIMUser{Time: 100, IdP: "corp", ID: "ac"},
		&PutRevokedValues{Credential: "crm:gateway", Generation: 1, Sealed: sealed(controlKey, "digests")},
		&PutStalenessBounds{Bounds: []StalenessBound{{Node: "node-a", Millis: 30_000}}},
		&RaiseLevel{Time: 1, Level: Level12},
		&EraseUser{Time: 100, User: "corp#leaver"},
		&DeleteRegistration{Issuer: issuer, ClientID: "client"},
		moved(),
		&DeleteIdentityProvider{Name: "corp"},
		&DeleteSettings{Name: SettingsName},
	}
}

func TestEveryCommandTypeHasAFuzzSeed(t *testing.T) {
	seeded := map[commandType]bool{}
	for _, c := range everyCommand() {
		seeded[typeOf(c)] = true
	}
	for typ := commandType(1); newCommand(typ) != nil; typ++ {
		if !seeded[typ] || typeOf(newCommand(typ)) != typ {
			t.Errorf("command type %d has no fuzz seed, or is misplaced in the command table", typ)
		}
	}
}

// fuzzed returns the initial state for fuzzing, which has records for every command to act on.
func fuzzed(t testing.TB) *replica {
	r := connected(t)
	notes := ledger()
	notes.Upstream.Name = "notes"
	r.must(notes)
	flow := connectFlow("notes", ann)
	flow.Flow.Upstream, flow.Flow.UpstreamIndex = "notes", r.Read().Index()
	gone := connect("notes", "c1", ann, 1, "gone")
	gone.Credential.ID, gone.Credential.Upstream = CredentialID("notes", gone.Credential.Subject), "notes"
	r.must(
		joinToken("join", RoleEdge),
		&PutIdentityProvider{Provider: IdentityProvider{Name: "other", SecretGeneration: 1}, Secret: []byte("s")},
		flow, take("notes", "c1"), gone, &Revoke{Revocation: Revocation{ID: "rc", Kind: RevokeCredential, Subject: gone.Credential.ID}},
		loginFlow("open", "corp"), loginFlow("signing", "corp"), take("signing", "c2"), connectFlow("connecting", bob), take("connecting", "c2"),
	)
	r.must(provisioned()...)
	return r
}

// A seed that does not change the state would give the fuzzer no useful starting point.
func TestFuzzSeedCommandsChangeTheState(t *testing.T) {
	for _, c := range append(everyPeopleCommand(), everyAccessCommand()...) {
		r := fuzzed(t)
		switch x := c.(type) {
		case *CompleteRefresh:
			r.must(begin(x.Attempt))
		case *EraseUser:
			r.must(&PutAccess{User: x.User, Barred: true})
		case *DeleteACMEOrder:
			r.must(&PutACMEOrder{Order: ACMEOrder{Node: x.Node}})
		case *UpdateUserClaims:
			r.must(signIn("again", 9, 1, "sign-in")...)
		case *ConfirmUserClaims:
			u, _ := r.Read().User(ann)
			x.Users[0].ModifyIndex = u.ModifyIndex
		case *DeactivateDormantSCIMUser:
			upgraded(r).must(annsSCIMUser("", true), corpAt(modelIssuers[1]))
		case *PutAnnounced:
			r.must(&PutSettings{Settings: Settings{Name: SettingsName, EventWebhookGeneration: 1}, EventWebhook: []byte("s")})
			x.Announced.WebhookIndex = r.Applied()
		case *FinishSubmission:
			r.must(&BeginSubmission{Submission: Submission{Sender: x.Sender, Value: x.Value, Request: x.Request}})
		case *KeepApprovedTools:
			r.must(&ApproveTools{Upstream: x.Upstream, Names: []string{"query"}})
		case *BeginRefresh:
			if x.Again {
				r.must(begin("a1"), complete("a1", RefreshUncertain))
			}
		}
		before := contents(t, r.Read())
		r.must(c)
		if bytes.Equal(before, contents(t, r.Read())) {
			t.Errorf("the seed command %T did not change the state", c)
		}
	}
}

func FuzzApply(f *testing.F) {
	for i, c := range everyCommand() {
		f.Add(encode(f, c, RequestID{}))
		f.Add(encode(f, c, requestID(uint64(i+1))))
		f.Add(encodeBy(f, c, "at-1"))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		one, two := fuzzed(t), fuzzed(t)
		index := one.Applied() + 1
		before := snapshotOf(t, one.State)
		first, err1 := one.Apply(index, data)
		second, err2 := two.Apply(index, data)
		after := snapshotOf(t, one.State)
		if (err1 == nil) != (err2 == nil) || fmt.Sprint(second.Err) != fmt.Sprint(first.Err) || !bytes.Equal(after, snapshotOf(t, two.State)) {
			t.Fatalf("two replicas differ after the same entry: %v and %v, %v and %v", first, second, err1, err2)
		}
		if err1 != nil && !bytes.Equal(before, after) {
			t.Fatal("an unknown entry changed the state")
		}
		if got := restored(t, after); !bytes.Equal(snapshotOf(t, got.State), after) {
			t.Fatal("the state differs after a snapshot and restore")
		}
	})
}

// assemble builds a snapshot from encoded records, adding the header, the record count and a valid checksum.
func assemble(index uint64, body []byte, count uint64) []byte {
	out := binary.BigEndian.AppendUint64([]byte(snapshotMagic), index)
	out = append(append(out, body...), trailerMark)
	out = binary.BigEndian.AppendUint64(out, count)
	return binary.BigEndian.AppendUint32(out, crc32.Checksum(out, crc32.MakeTable(crc32.Castagnoli)))
}

func FuzzRestore(f *testing.F) {
	whole := snapshotOf(f, populated(f).State)
	f.Add(whole)
	f.Add(whole[:len(whole)-5])
	f.Add(append(slices.Clone(whole), 0))
	f.Add(append([]byte(snapshotMagic), 0, 0, 0, 0, 0, 0, 0, 9, 1, 0xff, 0xff, 0xff, 0xff))
	f.Fuzz(func(t *testing.T, data []byte) {
		r := newReplica(t)
		if err := r.Restore(bytes.NewReader(data)); err != nil {
			if !errors.Is(err, ErrSnapshot) || r.Applied() != 0 || count(r.Read().Nodes()) != 0 {
				t.Fatalf("Restore = %v with applied index %d, want ErrSnapshot and an empty state", err, r.Applied())
			}
			return
		}
		restored(t, snapshotOf(t, r.State))
	})
}

// FuzzRecords builds snapshots with a correct checksum, so that their records are decoded, and then runs every operation on the state.
func FuzzRecords(f *testing.F) {
	head, tail := len(snapshotMagic)+8, 1+8+4
	for _, r := range []*replica{populated(f), clustered(f), fuzzed(f), newReplica(f)} {
		whole := snapshotOf(f, r.State)
		f.Add(uint64(9), whole[head:len(whole)-tail], uint64(countRecords(f, r.Read())))
	}
	var commands [][]byte
	for i, c := range everyCommand() {
		commands = append(commands, encode(f, c, requestID(uint64(i+1))))
	}
	f.Fuzz(func(t *testing.T, index uint64, body []byte, records uint64) {
		r := newReplica(t)
		if err := r.Restore(bytes.NewReader(assemble(index, body, records))); err != nil {
			return
		}
		if r.Applied() != index {
			t.Fatalf("applied index after the restore = %d, want %d", r.Applied(), index)
		}
		again := restored(t, snapshotOf(t, r.State))
		if index > 1<<60 {
			return
		}
		for i, data := range commands {
			if _, err := r.Apply(index+1+uint64(i), data); err != nil {
				t.Fatal(err)
			}
		}
		if s, err := Merge(again.State, r.State, MergeOptions{KeepTokens: true, Reseal: sameValue}); err == nil {
			restored(t, written(t, s))
		}
	})
}

func sameValue(v SealedValue) (map[string][]byte, error) {
	return map[string][]byte{v.Slot: v.Sealed}, nil
}

func countRecords(t testing.TB, v View) (n int) {
	t.Helper()
	for _, s := range tables {
		n += v.db.Len(s.Schema)
	}
	return n
}

func TestSnapshotsWithOversizedLengthsAreRejected(t *testing.T) {
	record := func(number byte, length uint32, body string) []byte {
		return append(binary.BigEndian.AppendUint32([]byte{number}, length), body...)
	}
	agent := "\xa2\x01\xa0\x02\x61A" // This is the CBOR encoding of {1: {}, 2: "A"}.
	for name, c := range map[string]struct {
		body  []byte
		count uint64
		ok    bool
	}{
		"a record":                {record(2, 6, agent), 1, true},
		"no record":               {nil, 0, true},
		"more records than are":   {record(2, 6, agent), 2, false},
		"fewer records":           {append(record(2, 6, agent), record(2, 6, "\xa2\x01\xa0\x02\x61B")...), 1, false},
		"a length of 4 GiB":       {record(2, ^uint32(0), agent), 1, false},
		"a length of a record":    {record(2, maxRecordBytes, agent), 1, false},
		"a length above a record": {record(2, maxRecordBytes+1, agent), 1, false},
		"a length below":          {record(2, 5, agent), 1, false},
		"an unknown table":        {record(99, 6, agent), 1, false},
		"another kind of record":  {record(1, 6, "\xa2\x01\xa0\x08\x61A"), 1, false},
		"an unknown field":        {record(2, 7, "\xa2\x01\xa0\x18\x63\x61A"), 1, false},
		"a field twice":           {record(2, 9, "\xa3\x01\xa0\x02\x61A\x02\x61B"), 1, false},
		"deep nesting":            {record(2, 9, "\xa1\x03\x81\x81\x81\x81\x81\x81\x80"), 1, false},
		"a map of 4 billion":      {record(2, 9, "\xa1\x03\xbb\x00\x00\x00\x01\x00\x00\x00\x00"[:9]), 1, false},
	} {
		r := newReplica(t)
		err := r.Restore(bytes.NewReader(assemble(3, c.body, c.count)))
		if (err == nil) != c.ok || (err != nil && (!errors.Is(err, ErrSnapshot) || r.Applied() != 0)) {
			t.Errorf("%s: Restore = %v with applied index %d, want accepted = %v", name, err, r.Applied(), c.ok)
		}
	}
}
