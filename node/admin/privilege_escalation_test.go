package admin

import (
	"bytes"
	"errors"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/api/auditrecord"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/node/audit"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// newProtectedBench returns a fixture with the label "team" and the role "vault", which has agents, a user and a group. If protected is
// true, both are marked as protected, which stops operators from assigning them.
func newProtectedBench(t *testing.T, protected bool) *bench {
	t.Helper()
	b := newBench(t)
	role := raftfsm.Role{Name: "vault", Agents: []string{"Named", "Absent"}, Users: []string{"corp#ann"}, Groups: []string{"staff#vault"}}
	settings := raftfsm.Settings{Name: raftfsm.SettingsName, UnprotectedUsers: true}
	if protected {
		role.Protected, settings.ProtectedLabels = true, []string{"team"}
	}
	team := map[string]string{"team": "finance", "env": "test"}
	for _, c := range []raftfsm.Command{
		&raftfsm.PutSettings{Settings: settings},
		&raftfsm.PutIdentityProvider{Provider: raftfsm.IdentityProvider{Name: "corp", Issuer: "https://corp.example", ClientID: "gateway"}},
		&raftfsm.PutIdentityProvider{Provider: raftfsm.IdentityProvider{Name: "staff", Issuer: "https://staff.example", ClientID: "gateway"}},
		&raftfsm.PutRole{Role: role},
		&raftfsm.PutAgent{Agent: raftfsm.Agent{Name: "Free"}},
		&raftfsm.PutAgent{Agent: raftfsm.Agent{Name: "Named"}},
		&raftfsm.PutAgent{Agent: raftfsm.Agent{Name: "Member", Roles: []string{"vault"}}},
		&raftfsm.PutAgent{Agent: raftfsm.Agent{Name: "Labelled", Labels: team}},
		&raftfsm.PutUpstream{Upstream: raftfsm.Upstream{Name: "plain", URL: "https://plain.example", Grant: raftfsm.GrantNone}},
		&raftfsm.PutUpstream{Upstream: raftfsm.Upstream{Name: "erp", URL: "https://erp.example", Grant: raftfsm.GrantNone, Labels: team}},
		&raftfsm.Revoke{Revocation: raftfsm.Revocation{ID: "rv-0", Kind: raftfsm.RevokeAgent, Subject: "Member"}},
	} {
		b.apply(c)
	}
	return b
}

type request struct{ method, path, body string }

// newPut returns a PUT request for the resource at path. labels is a JSON object, or empty for no labels.
func newPut(path, labels, spec string) request {
	body := document(path, spec)
	if labels != "" {
		body = strings.Replace(body, `"},"spec"`, `","labels":`+labels+`},"spec"`, 1)
	}
	return request{http.MethodPut, path, body}
}

func (b *bench) send(role wire.Role, r request) answer {
	b.t.Helper()
	return b.do(role, r.method, r.path, r.body)
}

// With the token of each admin role, the test tries the known ways to escalate privileges, such as giving a protected role to a new agent.
func TestProtectedAccessCannotBeGainedByLesserAdminRoles(t *testing.T) {
	ways := map[string]request{
		"new agent with the role":          newPut("/v1/agents/Mine", "", `{"roles":["vault"]}`),
		"role for an agent":                newPut("/v1/agents/Free", "", `{"roles":["vault"]}`),
		"agent that the role waits for":    newPut("/v1/agents/Absent", "", `{}`),
		"client of a member":               newPut("/v1/agents/Member", "", `{"roles":["vault"],"clients":["mine"]}`),
		"client of one that the role has":  newPut("/v1/agents/Named", "", `{"clients":["mine"]}`),
		"way out of a role that forbids":   newPut("/v1/agents/Member", "", `{}`),
		"dry run":                          newPut("/v1/agents/Mine?dryRun=true", "", `{"roles":["vault"]}`),
		"deletion of a member":             {"DELETE", "/v1/agents/Member", ""},
		"deletion of one the role has":     {"DELETE", "/v1/agents/Named", ""},
		"admission of a member":            {"POST", "/v1/agents/Member/admit", ""},
		"token of a member":                {"POST", "/v1/tokens", `{"agent":"Member"}`},
		"owner of a member":                newPut("/v1/agents/Member", "", `{"roles":["vault"],"owner":"corp#bob"}`),
		"rotation of a member's token":     {"POST", "/v1/tokens/gt-member/rotate", `{}`},
		"rotation of a user's token":       {"POST", "/v1/tokens/gt-ann/rotate", `{"overlap":"0s"}`},
		"token of one that the role has":   {"POST", "/v1/tokens", `{"agent":"Named"}`},
		"token for a user with the role":   {"POST", "/v1/tokens", `{"agent":"Free","user":"corp#ann"}`},
		"token for who can join the group": {"POST", "/v1/tokens", `{"agent":"Free","user":"staff#eve"}`},

		"new agent with the label":        newPut("/v1/agents/Mine", `{"team":"finance"}`, `{}`),
		"label for an agent":              newPut("/v1/agents/Free", `{"team":""}`, `{}`),
		"agent without its label":         newPut("/v1/agents/Labelled", "", `{}`),
		"client of an agent with it":      newPut("/v1/agents/Labelled", `{"team":"finance"}`, `{"clients":["mine"]}`),
		"deletion of an agent with it":    {"DELETE", "/v1/agents/Labelled", ""},
		"token of an agent with it":       {"POST", "/v1/tokens", `{"agent":"Labelled"}`},
		"new upstream with the label":     newPut("/v1/upstreams/mine", `{"team":"finance"}`, `{"url":"https://mine.example"}`),
		"label for an upstream":           newPut("/v1/upstreams/plain", `{"team":"hr"}`, `{"url":"https://plain.example"}`),
		"another label for an upstream":   newPut("/v1/upstreams/erp", `{"team":"hr"}`, `{"url":"https://erp.example"}`),
		"upstream without its label":      newPut("/v1/upstreams/erp", "", `{"url":"https://erp.example"}`),
		"another server behind the label": newPut("/v1/upstreams/erp", `{"team":"finance"}`, `{"url":"https://mine.example"}`),
		"deletion of an upstream with it": {"DELETE", "/v1/upstreams/erp", ""},
	}
	for _, protected := range []bool{false, true} {
		b := newProtectedBench(t, protected)
		b.apply(&raftfsm.PutUser{User: raftfsm.User{ID: "corp#ann", IdP: "corp", Subject: "ann"}})
		b.apply(&raftfsm.PutGatewayToken{Token: raftfsm.GatewayToken{ID: "gt-member", Agent: "Member", Hash: [32]byte{1}}})
		b.apply(&raftfsm.PutGatewayToken{Token: raftfsm.GatewayToken{ID: "gt-ann", Agent: "Free", User: "corp#ann", Hash: [32]byte{2}}})
		before := b.store.State.Snapshot()
		for way, request := range ways {
			for role, may := range map[wire.Role]bool{
				wire.RoleViewer: false, wire.RoleOperator: !protected, wire.RoleSecurity: true, wire.RoleOwner: true,
			} {
				b.restore(before)
				may = may || (way == "dry run" && role == wire.RoleViewer)
				got := b.send(role, request)
				switch {
				case may && got.StatusCode >= 300, !may && got.StatusCode != http.StatusForbidden:
					t.Errorf("%s as %s, protected %v: response = %d %s, want allowed = %v", way, role, protected, got.StatusCode, got.body, may)
				case !may && b.store.Applied() != before.Index():
					t.Errorf("%s as %s, protected %v: the refused request changed the state", way, role, protected)
				}
			}
		}
	}
}

// restore resets the state to an earlier snapshot.
func (b *bench) restore(s *raftfsm.Snapshot) {
	b.t.Helper()
	var text bytes.Buffer
	if err := errors.Join(s.Write(&text), b.store.State.Restore(&text)); err != nil {
		b.t.Fatal(err)
	}
}

func TestOperatorsMayChangeUnprotectedResources(t *testing.T) {
	b := newProtectedBench(t, true)
	before := b.store.State.Snapshot()
	for what, request := range map[string]request{
		"member as it is":           newPut("/v1/agents/Member", "", `{"roles":["vault"]}`),
		"agent with another role":   newPut("/v1/agents/Mine", "", `{"roles":["support"]}`),
		"agent with another label":  newPut("/v1/agents/Free", `{"env":"test"}`, `{}`),
		"token":                     {"POST", "/v1/tokens", `{"agent":"Free"}`},
		"token for another user":    {"POST", "/v1/tokens", `{"agent":"Free","user":"corp#bob"}`},
		"upstream, but for a label": newPut("/v1/upstreams/erp", `{"team":"finance"}`, `{"url":"https://erp.example","timeout":"5s"}`),
		"another server":            newPut("/v1/upstreams/plain", "", `{"url":"https://new.example"}`),
		"end of a member's access":  {"POST", "/v1/revocations", `{"kind":"agent","id":"Member"}`},
		"end of a user's access":    {"POST", "/v1/revocations", `{"kind":"user","id":"corp#ann"}`},
	} {
		b.restore(before)
		if got := b.send(wire.RoleOperator, request); got.StatusCode >= 300 {
			t.Errorf("%s: got %d %s, want success for an operator", what, got.StatusCode, got.body)
		}
	}
}

func TestClusterSettingsCanProtectAllLabelsAndUsersFromOperators(t *testing.T) {
	b := newProtectedBench(t, false)
	b.wants(b.put("/v1/clusters/default", `{"protectedLabels":["*"],"protectedUsers":true}`), http.StatusOK, `"protectedLabels":["*"]`)
	b.wants(b.send(wire.RoleOperator, newPut("/v1/agents/Free", `{"env":"test"}`, `{}`)), http.StatusForbidden,
		"the label env of agent Free is protected: use a token of the role owner or security")
	const forBob = `{"agent":"Free","user":"corp#bob"}`
	b.wants(b.do(wire.RoleOperator, "POST", "/v1/tokens", forBob), http.StatusForbidden, "acting for users is protected")
	if _, known := b.store.Read().User("corp#bob"); known {
		t.Error("a refused token request created its user")
	}
	b.wants(b.do(wire.RoleOperator, "POST", "/v1/tokens", `{"agent":"Free"}`), http.StatusCreated, "")
	b.wants(b.do(wire.RoleSecurity, "POST", "/v1/tokens", forBob), http.StatusCreated, "")
}

// Operators cannot issue tokens for a protected agent. But the agent keeps its earlier tokens and OAuth clients, with which an operator
// could still act as the agent, so the API must warn about them.
func TestProtectingAnAgentWarnsOfExistingAccess(t *testing.T) {
	const warning = "agent Free keeps 1 active token and 1 client from before it was protected: `sallyport revoke agent Free`"
	for path, spec := range map[string]string{
		"/v1/roles/vault": `{"agents":["Free","Named"],"protected":true}`,
		"/v1/agents/Free": `{"roles":["vault"]}`,
	} {
		b := newProtectedBench(t, true)
		b.put("/v1/agents/Free", `{"clients":["mine"]}`)
		b.issue(`{"agent":"Free"}`)
		b.wants(b.put(path, spec), http.StatusOK, warning)
		if got := b.put(path, spec); strings.Contains(got.body, "warnings") {
			t.Errorf("an agent that was already protected causes warnings: %s", got.body)
		}
	}
}

func TestOperatorCannotChangeTheURLQueryOrToolPinningOfAProtectedUpstream(t *testing.T) {
	const sandbox, hidden = `"url":"https://erp.example?project=sandbox"`, `"url":"https://erp.example?project=[hidden]"`
	parameter := func(name string) string {
		return `,"pin":true,"credential":{"grant":"static","query":[{"name":"` + name + `","value":"production"}]}`
	}
	b := newProtectedBench(t, true)
	put := func(role wire.Role, spec string) answer {
		return b.send(role, newPut("/v1/upstreams/erp", `{"team":"finance"}`, "{"+spec+"}"))
	}
	b.wants(put(wire.RoleOwner, sandbox+`,"pin":true`), http.StatusOK, "")
	before := b.store.State.Snapshot()
	for spec, refusal := range map[string]string{
		`"url":"https://erp.example?project=production","pin":true`: "the query of server erp",
		`"url":"https://erp.example","pin":true`:                    "the query of server erp",
		sandbox + parameter("Project"):                              "the query of server erp",
		hidden:                                                      "the pin of server erp",
		hidden + `,"pin":true,"timeout":"5s"`:                       "",
		sandbox + parameter("key"):                                  "",
	} {
		b.restore(before)
		if refusal == "" {
			b.wants(put(wire.RoleOperator, spec), http.StatusOK, `"changed"`)
			continue
		}
		b.wants(put(wire.RoleOperator, spec), http.StatusForbidden, refusal)
		b.wants(put(wire.RoleSecurity, spec), http.StatusOK, `"changed"`)
	}
}

func TestAdminRequestsRefusedForLackOfPermissionAreAudited(t *testing.T) {
	b := newProtectedBench(t, true)
	b.do(wire.RoleViewer, "DELETE", "/v1/agents/Free", "")
	b.do(wire.RoleOperator, "DELETE", "/v1/upstreams/erp", "")
	b.do(wire.RoleOperator, "POST", wire.PathApply, `{"documents":[`+document("/v1/roles/mine", "{}")+`]}`)
	var got []string
	err := b.audit.Search(t.Context(), audit.Filter{Decision: auditrecord.Denied}, func(r audit.Record) bool {
		if r.Token != "" {
			got = append(got, r.Change+" "+r.Subject+": "+r.Reason)
		}
		return true
	})
	slices.Sort(got)
	want := []string{
		"apply /v1/roles/mine: the role operator may not do this",
		"deleteAgent /v1/agents/Free: the role viewer may not do this",
		"deleteUpstream /v1/upstreams/erp: the label team of server erp is protected",
	}
	if err != nil || !slices.Equal(got, want) {
		t.Errorf("the audit log has %q (err %v), want %q", got, err, want)
	}
}
