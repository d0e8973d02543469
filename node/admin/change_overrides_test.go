package admin

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const limitOfN = `{"n":{"max":100}}`

func limitedPermit(callers string) string {
	return document("/v1/policies/cap", `{"allow":[{`+callers+`,"tools":["u/list"],"arguments":`+limitOfN+`}]}`)
}

func TestChangeNamesTheWiderPermitThatDefeatsALimit(t *testing.T) {
	permit := func(rule string) string { return document("/v1/policies/wide", `{"allow":[{`+rule+`}]}`) }
	const agent, staff, role = `"agents":["B"]`, `"groups":["corp#staff"]`, `"roles":["r"]`
	for name, c := range map[string]struct{ callers, other, want string }{
		"whole server":     {staff, permit(staff + `,"tools":["u/*"]`), "group corp#staff"},
		"pattern":          {agent, permit(agent + `,"tools":["*/li*"]`), "agent B"},
		"role":             {agent, permit(role + `,"tools":["u/list"]`), "agent B"},
		"role of a group":  {staff, permit(role + `,"tools":["u/list"]`), "group corp#staff"},
		"agent of a role":  {role, permit(agent + `,"tools":["u/*"]`), "some members of role r"},
		"group of a role":  {role, permit(staff + `,"tools":["u/*"]`), "some members of role r"},
		"higher limit":     {agent, permit(agent + `,"tools":["u/*"],"arguments":{"n":{"max":500}}`), "agent B"},
		"Cedar":            {agent, document("/v1/policies/wide", `{"cedar":"permit (principal, action, resource);"}`), "agent B"},
		"lower limit":      {agent, permit(agent + `,"tools":["u/*"],"arguments":{"n":{"max":5}}`), ""},
		"other tool":       {agent, permit(agent + `,"tools":["u/get"]`), ""},
		"other caller":     {staff, permit(`"groups":["corp#leads"],"tools":["u/*"]`), ""},
		"permit has ended": {agent, permit(agent + `,"tools":["u/*"],"until":"2001-01-01"`), ""},
	} {
		t.Run(name, func(t *testing.T) {
			for _, order := range [][2]string{{c.other, limitedPermit(c.callers)}, {limitedPermit(c.callers), c.other}} {
				b := newBench(t)
				b.change(wire.RoleOwner, wire.PathChanges, changeBody("", document("/v1/upstreams/u", plainUpstream), document("/v1/agents/B", `{}`),
					document("/v1/roles/r", `{"agents":["B"],"groups":["corp#staff"]}`), order[0]))
				answer := b.change(wire.RoleOwner, wire.PathChanges, changeBody("", order[1]))
				notes := strings.Join(append(answer.Notes, answer.Items[0].Notes...), "\n")
				want := "does not hold for " + c.want + " at u/list, because policy wide has a wider permit"
				if isNamed := strings.Contains(notes, want); isNamed != (c.want != "") || (!isNamed && strings.Contains(notes, "wider")) {
					t.Errorf("got the notes %q after applying %s, want a wider permit for %q", notes, order[1], c.want)
				}
			}
		})
	}
}

func TestDefeatedLimitPassesStrictAndIsReportedUntilADenyRuleEnforcesIt(t *testing.T) {
	b := newBench(t)
	files := []string{limitedPermit(`"agents":["A"]`)}
	if got := b.runPipeline(files...)["policy/cap"]; len(got.Overrides) != 1 || got.Overrides[0].Wider.Policy != "git" {
		t.Errorf("got %+v, want an override by policy git", got)
	}
	for _, path := range []string{wire.PathOverrides + "?policy=cap&policy=git", wire.PathAccessRules + "?upstream=u"} {
		b.wants(b.do(wire.RoleViewer, http.MethodGet, path, ""), http.StatusOK, `"wider":{"policy":"git"`)
	}
	files = append(files, document("/v1/policies/deny", `{"deny":[{"agents":["A"],"tools":["u/list"],"unless":`+limitOfN+`}]}`))
	if got := b.runPipeline(files...)["policy/cap"]; len(got.Overrides) > 0 {
		t.Errorf("got %+v beside a deny rule with the same limit, want no override", got)
	}
}

func TestUnlessIsRefusedWhereItWouldNotLimit(t *testing.T) {
	const limit = `"agents":["A"],"tools":["u/list"],"unless":` + limitOfN
	b := newBench(t)
	for spec, want := range map[string]string{
		`{"allow":[{` + limit + `}]}`:                  "applies only to deny rules",
		`{"deny":[{` + limit + `,"prompts":["u/*"]}]}`: "applies only to tools",
		`{"deny":[{` + limit + `,"after":{"tools":["u/a"],"within":"1h"},"approval":{"by":"x"}}]}`: "write approval.unless",
		`{"deny":[{"agents":["A"],"tools":["u/list"],"unless":{"n":{"min":1,"max":null}}}]}`:       "has an empty bound",
		`{"deny":[{"agents":["A"],"tools":["u/list"],"arguments":` + limitOfN + `}]}`:              "write unless instead",
	} {
		b.wants(b.put("/v1/policies/cap", spec), http.StatusUnprocessableEntity, want)
	}
	held := newBenchAt(t, raftfsm.ReleasedLevel)
	held.wants(held.put("/v1/policies/cap", `{"deny":[{`+limit+`}]}`), http.StatusConflict, "the upgrade from 0.8.0")
}

func TestNewMembershipNamesTheLimitThatItDefeats(t *testing.T) {
	for path, spec := range map[string]string{"/v1/agents/B": `{"roles":["r"]}`, "/v1/roles/r": `{"agents":["B"]}`} {
		b := newBench(t)
		b.runPipeline(document("/v1/agents/B", `{}`), document("/v1/roles/r", `{}`), limitedPermit(`"agents":["B"]`),
			document("/v1/policies/wide", `{"allow":[{"roles":["r"],"tools":["u/*"]}]}`))
		b.wants(b.put(path, spec), http.StatusOK, "policy/cap: spec.allow.0.arguments: the limit on arguments does not hold for agent B")
	}
}

func TestNewRoleOfAnAgentDoesNotExamineTheMembersOfGroups(t *testing.T) {
	const users = 50
	b := newBench(t)
	b.change(wire.RoleOwner, wire.PathChanges, changeBody("", document("/v1/upstreams/u", plainUpstream), document("/v1/agents/B", `{}`),
		limitedPermit(`"groups":["corp#staff"]`), document("/v1/policies/wide", `{"allow":[{"roles":["r"],"tools":["u/*"]}]}`)))
	commands := []raftfsm.Command{
		&raftfsm.PutIdentityProvider{Provider: raftfsm.IdentityProvider{Name: "corp", Issuer: "https://corp.example", ClientID: "c"}},
	}
	for i := range users {
		user := raftfsm.User{ID: fmt.Sprint("corp#", i), IdP: "corp", Subject: fmt.Sprint(i), Groups: []string{"staff"}}
		commands = append(commands, &raftfsm.PutUser{User: user})
	}
	for _, command := range commands {
		if _, err := b.store.Apply(t.Context(), command); err != nil {
			t.Fatal(err)
		}
	}
	reads := b.store.Read().CountReads()
	b.change(wire.RoleOwner, wire.PathChanges, changeBody("", document("/v1/agents/B", `{"roles":["r"]}`)))
	if got := reads()["users"]; got >= users {
		t.Errorf("the change has read %d users, want fewer than all %d", got, users)
	}
}
