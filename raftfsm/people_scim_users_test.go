package raftfsm

import (
	"slices"
	"testing"
)

const carol = "corp#carol"

func scimUser(id, user string, active bool) *PutSCIMUser {
	return &PutSCIMUser{Time: 60, SCIMUser: SCIMUser{ID: id, IdP: "corp", UserName: id + "@corp.example", User: user, Active: active}}
}

func group(id string) *PutGroup {
	return &PutGroup{Time: 60, Group: Group{ID: id, IdP: "corp", Name: "the " + id}}
}

// provisioned returns commands that create SCIM users, groups, a role and an OAuth client. The user ann has authorized that client, and bob
// has an authorization code for it.
func provisioned() []Command {
	anns := code("code-ann", ann, "au-ann")
	anns.Code.Authorization.Session = "corp#sid-ann"
	in := session("s-ann", 20, "signing-ann", "c9")
	in.Session.Provider = "corp#sid-ann"
	return []Command{
		loginFlow("signing-ann", "corp"), take("signing-ann", "c9"), in,
		&PutRole{Role: Role{Name: "support", Groups: []string{"corp#the staff"}}},
		&PutCheck{Check: Check{Name: "scan", URL: "https://scan.example"}},
		&PutTeam{Team: Team{Name: "finance", Owns: []NamePattern{"upstream/ledger"}}},
		&PutToolset{Toolset: Toolset{Name: "desk", Include: []ToolsetChoice{{Upstream: "ledger"}}}},
		&PutRedaction{Redaction: Redaction{
			Name: "pii", Agents: []string{"FinanceAgent"}, Classes: []string{"email"}, Action: RedactionHash, HashKey: sealed(sessionKey, "pii"),
		}},
		scimUser("ac-ann", ann, true), scimUser("ac-bob", bob, true), group("staff"), group("guests"),
		&PutMembers{Time: 61, Group: "staff", Add: []string{"ac-ann"}},
		token("t2", "FinanceAgent", 2),
		&PutTools{Time: 62, Upstream: "ledger", Tools: []Tool{{Name: "query", Digest: make([]byte, 32)}}},
		&PutTools{Time: 63, Upstream: "ledger", Tools: []Tool{{Name: "query", Digest: make([]byte, 33), InputSchema: []byte("{}")}}},
		client("cl-1"), anns, redeem("code-ann", 1), code("code-bob", bob, "au-bob"),
		&Revoke{Time: 64, Revocation: Revocation{ID: "stop-ledger", Kind: RevokeUpstream, Subject: "ledger"}},
	}
}

// everyAccessCommand returns an example of each command type that concerns access: roles, SCIM users, OAuth clients and the like.
func everyAccessCommand() []Command {
	return []Command{
		&PutRole{Role: Role{Name: "finance", Users: []string{ann}}},
		&DeleteRole{Name: "support"},
		&PutRedaction{Redaction: Redaction{
			Name: "pii", Fields: []string{"$.a"}, Patterns: []RedactionPattern{{Name: "x", Expression: "y"}}, Action: RedactionRefuse,
		}},
		&PutToolset{Toolset: Toolset{Name: "desk", Items: []ToolsetItem{{Tool: "ledger/query", Name: "ask"}}}},
		&PutCheck{Check: Check{Name: "scan", URL: "https://scan.example", Results: true}},
		&DeleteCheck{Name: "scan"},
		&DeleteToolset{Name: "desk"},
		&PutTeam{Team: Team{Name: "sales", Owns: []NamePattern{"sales-*"}}},
		&DeleteTeam{Name: "finance"},
		&DeleteRedaction{Name: "pii"},
		&PutAuditHead{Head: AuditHead{Node: "node-a", Chain: make([]byte, 32), Time: 70}},
		&PutTools{Time: 70, Upstream: "ledger", Tools: []Tool{{Name: "query", Digest: make([]byte, 34), ReadOnly: true}}},
		&ApproveTools{Time: 70, Upstream: "ledger", Names: []string{"query"}},
		&KeepApprovedTools{Upstream: "ledger"},
		&Reseal{Place: SealedHashKey, ID: "pii", Old: sum(sealed(sessionKey, "pii")), New: sealed(sessionKey, "again")},
		scimUser("ac-ann", ann, false),
		&DeleteSCIMUser{Time: 70, ID: "ac-ann"},
		group("others"),
		&PutMembers{Time: 70, Group: "guests", Add: []string{"ac-ann", "ac-bob"}, Replace: true},
		&DeleteGroup{Time: 70, ID: "staff"},
		client("cl-2"),
		code("another", ann, "au-2"),
		redeem("code-bob", 2),
		rotate("au-ann", 1, 3, 100),
		&UseOnce{Used: Used{ID: "jti", ExpireTime: 1000}},
		&PutSigningKey{
			Time: 70, Key: SigningKey{ID: "k1", Public: []byte("{}"), SignTime: 70, ExpireTime: 1000}, Private: sealed(controlKey, "private"),
		},
		acmeAccount("url", "key"),
		&PutACMEOrder{Time: 70, Order: ACMEOrder{Node: "node-a", CSR: []byte("csr"), Challenge: &ACMEChallenge{Name: "a.test"}}},
		&DeleteACMEOrder{Node: "node-a"},
		rotateToken("t2", "t3", 3),
		&UseGatewayTokens{Uses: []TokenUse{{Token: "t2", Time: 70}}},
		&Revoke{Time: 70, Revocation: Revocation{ID: "ru", Kind: RevokeUser, Subject: ann}},
		&Revoke{Time: 70, Revocation: Revocation{ID: "rs", Kind: RevokeSession, Subject: "corp#sid-ann"}},
		&PutAccess{Time: 70, User: carol, Barred: true},
		&Revoke{Time: 70, Revocation: Revocation{ID: "re", Kind: RevokeEverything, Subject: Everything}},
		&Admit{Time: 70, Kind: RevokeUpstream, Subject: "ledger"},
	}
}

// checkNoAccess checks that a user of the fixture has no access left.
func checkNoAccess(t *testing.T, v View, user string) {
	t.Helper()
	for s := range v.Sessions() {
		if s.User == user {
			t.Errorf("%s is still signed in: %+v", user, s)
		}
	}
	for a := range v.Authorizations() {
		if a.User == user {
			t.Errorf("%s still has an authorization: %+v", user, a)
		}
	}
	for c := range v.Codes() {
		if c.Authorization.User == user {
			t.Errorf("%s has a code left: %+v", user, c)
		}
	}
	for c := range v.CredentialsOf(UserSubject(user)) {
		if c.State != CredentialRevoked || len(c.Sealed) > 0 || len(c.RefreshHash) > 0 {
			t.Errorf("%s has a credential left: %+v", user, c)
		}
	}
}

func TestRevokedUserLosesAllAccess(t *testing.T) {
	for name, c := range map[string]Command{
		"revoked":         &Revoke{Time: 90, Revocation: Revocation{ID: "ru", Kind: RevokeUser, Subject: ann}},
		"deactivated":     scimUser("ac-ann", ann, false),
		"account deleted": &DeleteSCIMUser{Time: 90, ID: "ac-ann"},
		"account renamed": scimUser("ac-ann", carol, true),
	} {
		t.Run(name, func(t *testing.T) {
			r := fuzzed(t)
			if count(r.Read().PendingTokenRevocations()) != 1 {
				t.Fatal("test setup: want exactly one pending token revocation")
			}
			r.must(c)
			v := r.Read()
			checkNoAccess(t, v, ann)
			u, ok := v.User(ann)
			if !ok || u.RevokedIndex != v.Index() || u.Disabled != (name != "revoked") {
				t.Errorf("the user is %+v, want it revoked at the last index, and disabled unless only revoked", u)
			}
			if count(v.PendingTokenRevocations()) != 2 {
				t.Error("the refresh token was not queued for revocation at its authorization server")
			}
			if _, ok := v.User(bob); !ok || count(v.Codes()) != 1 {
				t.Error("another user's record or code was removed too")
			}
		})
	}
}

func TestDisabledUserGetsNoTokensCodesOrSessions(t *testing.T) {
	r := fuzzed(t)
	r.must(scimUser("ac-ann", ann, false))
	forAnn := token("t9", "FinanceAgent", 99)
	forAnn.Token.User = ann
	r.refuses(ErrRevoked, forAnn)
	r.refuses(ErrRevoked, code("late", ann, "au-late"))
	r.refuses(ErrRevoked, session("s9", 9, "signing", "c2"))
	r.must(scimUser("ac-ann", ann, true), forAnn)
	u, _ := r.Read().User(ann)
	if u.Disabled || u.GrantIndex <= u.RevokedIndex {
		t.Errorf("re-enabled user = %+v, want enabled with GrantIndex after RevokedIndex", u)
	}
	checkNoAccess(t, r.Read(), ann)
}

// A user whom the gateway has never seen may already have tokens from the identity provider, so the revocation must be recorded anyway.
func TestRevokingAnUnknownUserCreatesARevokedRecord(t *testing.T) {
	r := fuzzed(t)
	r.must(&Revoke{Time: 90, Revocation: Revocation{ID: "ru", Kind: RevokeUser, Subject: carol}})
	if u, ok := r.Read().User(carol); !ok || u.RevokedTime != 90 || u.IdP != "corp" || u.Subject != "carol" || u.CreateIndex == 0 {
		t.Errorf("the user is %+v, want a new record for corp#carol, revoked at 90", u)
	}
	r.refuses(ErrNotFound, &Revoke{Revocation: Revocation{ID: "rx", Kind: RevokeUser, Subject: "nowhere#carol"}})
	r.refuses(ErrNotFound, &Revoke{Revocation: Revocation{ID: "rx", Kind: RevokeUser, Subject: "corp#"}})
	r.must(&Revoke{Time: 90, Revocation: Revocation{ID: "ri", Kind: RevokeAgent, Subject: AgentInteractive}})
	if a, ok := r.Read().Agent(AgentInteractive); !ok || a.RevokedIndex == 0 {
		t.Errorf("the built-in agent is %+v, want it revoked", a)
	}
}

// A network partition can delay a revocation until after the user was deactivated and reactivated. The reactivation is the newer decision,
// so the user must keep access.
func TestDelayedRevocationOfAUserIsSupersededByALaterReactivation(t *testing.T) {
	r := fuzzed(t)
	seen := r.Applied()
	r.must(scimUser("ac-ann", ann, false), scimUser("ac-ann", ann, true))
	r.must(&Revoke{Time: 95, Revocation: Revocation{ID: "late", Kind: RevokeUser, Subject: ann, Origin: "node-a", OriginIndex: seen}})
	if e, _ := r.Read().Revocation("late"); !e.Superseded {
		t.Error("a late revocation ended access that was granted after it, want it superseded")
	}
	r.must(&Revoke{Time: 95, Revocation: Revocation{ID: "now", Kind: RevokeUser, Subject: ann, Origin: "node-a", OriginIndex: r.Applied()}})
	if e, _ := r.Read().Revocation("now"); e.Superseded {
		t.Error("a current revocation was marked as superseded")
	}
}

func TestRevokingASignInSparesOtherSessions(t *testing.T) {
	r := fuzzed(t)
	in := session("s7", 7, "signing", "c2")
	in.Session.Provider = "corp#sid"
	with := code("with", ann, "au-with")
	with.Code.Authorization.Session = "corp#sid"
	r.must(in, with, redeem("with", 8))
	before := count(r.Read().Authorizations())
	r.must(&Revoke{Revocation: Revocation{ID: "rs", Kind: RevokeSession, Subject: "corp#sid"}})
	v := r.Read()
	if _, ok := v.SessionByHash(hashOf(7)); ok || count(v.Authorizations()) != before-1 {
		t.Error("the revoked sign-in's session or authorization still exists")
	}
	if u, _ := v.User(ann); u.RevokedIndex != 0 {
		t.Error("revoking a sign-in revoked the whole user")
	}
	r.must(&Revoke{Revocation: Revocation{ID: "r2", Kind: RevokeSession, Subject: "corp#never seen here"}})
	for _, subject := range []string{"none#sid", "corp#", "corp"} {
		r.refuses(ErrNotFound, &Revoke{Revocation: Revocation{ID: "r3", Kind: RevokeSession, Subject: subject}})
	}
}

func TestSCIMCommandsRefuseDuplicateStaleOrInvalidWrites(t *testing.T) {
	zero := uint64(0)
	named := func(name string) *PutSCIMUser {
		c := scimUser("ac-new", carol, true)
		c.SCIMUser.UserName = name
		return c
	}
	elsewhere := scimUser("ac-ann", "", true)
	elsewhere.SCIMUser.IdP = "other"
	stale := scimUser("ac-ann", ann, true)
	stale.Expect = &zero
	foreign := scimUser("ac-new", "other#carol", true)
	runAttempts(t, fuzzedT, []attempt{
		{"new", nil, named("carol"), nil},
		{"name taken, in another case", nil, named("AC-Ann@corp.example"), ErrExists},
		{"user taken", nil, scimUser("ac-new", ann, true), ErrExists},
		{"id of another provider", nil, elsewhere, ErrExists},
		{"user of another provider", nil, foreign, ErrInvalid},
		{"changed meanwhile", nil, stale, ErrConflict},
		{"of no provider", nil, &PutSCIMUser{SCIMUser: SCIMUser{ID: "x", IdP: "none", UserName: "x"}}, ErrNotFound},
		{"deleted twice", []Command{&DeleteSCIMUser{ID: "ac-ann"}}, &DeleteSCIMUser{ID: "ac-ann"}, ErrNotFound},
		{"group of a name that is taken", nil, &PutGroup{Group: Group{ID: "x", IdP: "corp", Name: "the staff"}}, ErrExists},
		{"group of no provider", nil, &PutGroup{Group: Group{ID: "x", IdP: "none", Name: "x"}}, ErrNotFound},
		{"members of no group", nil, &PutMembers{Group: "none", Add: []string{"ac-ann"}}, ErrNotFound},
		{"role without a name", nil, &PutRole{}, ErrInvalid},
		{"no such role", nil, &DeleteRole{Name: "none"}, ErrNotFound},
		{"redaction without a name", nil, &PutRedaction{}, ErrInvalid},
		{"redaction that changed meanwhile", nil, &PutRedaction{Redaction: Redaction{Name: "pii"}, Expect: &zero}, ErrConflict},
		{"head of no hash", nil, &PutAuditHead{Head: AuditHead{Node: "node-a", Chain: []byte("x")}}, ErrInvalid},
		{"head of no node", nil, &PutAuditHead{Head: AuditHead{Node: "none", Chain: make([]byte, 32)}}, ErrNotFound},
		{"tools of no upstream", nil, &PutTools{Upstream: "none"}, ErrNotFound},
		{"a tool without a name", nil, &PutTools{Upstream: "ledger", Tools: []Tool{{Digest: make([]byte, 32)}}}, ErrInvalid},
		{"approval of no tool", nil, &ApproveTools{Upstream: "ledger", Names: []string{"none"}}, ErrNotFound},
		{"no such redaction", nil, &DeleteRedaction{Name: "none"}, ErrNotFound},
	})
}

func fuzzedT(t testing.TB) *replica { return fuzzed(t) }

func TestPutMembersChangesGroupMembership(t *testing.T) {
	r := fuzzed(t)
	want := func(group string, scimUsers ...string) {
		t.Helper()
		var got []string
		for _, a := range r.Read().Members(group) {
			got = append(got, a.ID)
		}
		if !slices.Equal(got, scimUsers) {
			t.Errorf("%s has %v, want %v", group, got, scimUsers)
		}
	}
	want("staff", "ac-ann")
	r.must(&PutMembers{Group: "staff", Add: []string{"ac-bob", "nobody", "ac-bob"}})
	want("staff", "ac-ann", "ac-bob")
	r.must(&PutMembers{Group: "staff", Remove: []string{"ac-ann"}}, scimUser("ac-bob", bob, true))
	want("staff", "ac-bob")
	r.must(&PutMembers{Group: "staff", Add: []string{"ac-ann"}, Replace: true})
	want("staff", "ac-ann")
	r.must(&PutMembers{Group: "guests", Add: []string{"ac-ann"}}, &DeleteGroup{ID: "staff"})
	want("staff")
	want("guests", "ac-ann")
}

func TestTwoAgentsCannotShareAnOAuthClientID(t *testing.T) {
	r := fuzzed(t)
	put := func(name string, ids ...string) *PutAgent { return &PutAgent{Agent: Agent{Name: name, Clients: ids}} }
	r.must(put("One", "https://one.example/client.json", "two"))
	r.refuses(ErrExists, put("Two", "two"))
	r.must(put("One", "https://one.example/client.json"), put("Two", "two"))
	for id, name := range map[string]string{"https://one.example/client.json": "One", "two": "Two"} {
		if a, ok := r.Read().AgentOfClient(id); !ok || a.Name != name {
			t.Errorf("the agent of client %s = %+v, want %s", id, a, name)
		}
	}
}
