package admin

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// newDeskWithJobs adds GitHub as the provider gh, and its agent CI.
func newDeskWithJobs(t *testing.T, level uint16) *bench {
	b := newHelpDesk(t, level)
	b.apply(&raftfsm.PutIdentityProvider{Provider: raftfsm.IdentityProvider{
		Name: "gh", Issuer: "https://token.actions.githubusercontent.com", AgentClaim: "sub", NamedClients: true, Attributes: []string{"team"},
	}})
	b.wants(b.put("/v1/agents/CI", `{"roles":["jobs"],"clients":["gh#repo:acme/web:pull_request"]}`), http.StatusCreated, "")
	return b
}

func TestPatternThatMatchesNothingOrAdmitsStrangersIsRefused(t *testing.T) {
	b := newDeskWithJobs(t, raftfsm.Level)
	for entry, want := range map[string]string{
		"gh#repo:acme*": "matches nothing", "gh#*": "matches nothing", "repo:acme/*": "matches nothing", "gh#repo:*/web:*": "matches nothing",
		"gh#repo:*": "would admit strangers",
	} {
		b.wants(b.put("/v1/agents/CI", `{"clients":["`+entry+`"]}`), http.StatusUnprocessableEntity, want)
	}
	b.wants(b.put("/v1/agents/CI", `{"clients":["gh#repo:acme/*","hub#repo:acme/*"]}`), http.StatusOK, "there is no identity provider hub")
}

func TestPatternsAndRulesOnClaimsWaitForTheUpgrade(t *testing.T) {
	b := newDeskWithJobs(t, raftfsm.ReleasedLevel)
	for path, spec := range map[string]string{
		"/v1/agents/CI":      `{"clients":["gh#repo:acme/*"]}`,
		"/v1/policies/rule":  `{"allow":[{"agents":["CI"],"tools":["desk/refund"],"claims":{"actor":"ann"}}]}`,
		"/v1/policies/cedar": `{"cedar":"forbid (principal, action, resource) when { context.workload.hasTag(\"ref\") };"}`,
	} {
		b.wants(b.put(path, spec), http.StatusConflict, "upgrade from 0.8.0")
	}
}

func TestRuleOnClaimsThatCanNeverApplyFailsAStrictChange(t *testing.T) {
	b := newDeskWithJobs(t, raftfsm.Level)
	b.apply(&raftfsm.PutAgent{Agent: raftfsm.Agent{Name: "Labelled", Labels: map[string]string{"environment": "prod"}}})
	allow := func(fields string) string { return `{"allow":[{"tools":["desk/refund"],` + fields + `}]}` }
	forbid := func(scope, entity, tag, value string) string {
		return fmt.Sprintf(`{"cedar":%q}`, fmt.Sprintf(
			"forbid (%s, action, resource) when { %s.hasTag(%q) && %[2]s.getTag(%[3]q) != %q };", scope, entity, tag, value))
	}
	for spec, want := range map[string]string{
		allow(`"agents":["CI"],"claims":{"ref":"refs/heads/main","team":"shop"}`):  "",
		allow(`"roles":["jobs"],"claims":{"ref":"main","ref_type":"branch"}`):      "",
		allow(`"agents":["CI"],"claims":{"branch":"main"}`):                        "keeps no claim branch",
		allow(`"agents":["CI"],"arguments":{"repo":{"claim":"repo"}}`):             "keeps no claim repo",
		allow(`"agents":["CI"],"claims":{"ref":"main"}`):                           "also matches a tag",
		allow(`"agents":["A"],"claims":{"actor":"ann"}`):                           "has only gateway tokens",
		allow(`"roles":["bots"],"claims":{"actor":"ann"}`):                         "no agent of role bots",
		allow(`"users":["corp#ann"],"claims":{"actor":"ann"}`):                     "people are no workloads",
		forbid("principal", "context.workload", "team", "shop"):                    "",
		forbid("principal", "context.workload", "branch", "main"):                  "keeps no claim branch",
		forbid("principal", "context.workload", "ref", "main"):                     "also matches a tag",
		forbid("principal", "principal", "team", "shop"):                           "is a label of the agent",
		forbid("principal", "principal", "ref", "refs/heads/main"):                 "is a label of the agent",
		forbid("principal", "principal", "environment", "prod"):                    "",
		allow(`"agents":["CI"],"claims":{"ref":"refs/tags/v*"}`):                   "has a star",
		forbid("principal is User", "principal", "team", "shop"):                   "",
		`{"deny":[{"everyone":true,"tools":["desk/*"],"unlessClaims":{"x":"y"}}]}`: "keeps no claim x",
	} {
		got := b.do(wire.RoleOwner, http.MethodPost, "/v1/changes", `{"strict":true,"documents":[`+document("/v1/policies/p", spec)+`]}`)
		if (got.StatusCode == http.StatusOK) != (want == "") || !strings.Contains(got.body, want) {
			t.Errorf("%s: got %d %s, want %q", spec, got.StatusCode, got.body, want)
		}
	}
}

func TestOlderClientCannotWriteBackAPolicyWithoutItsClaims(t *testing.T) {
	b := newDeskWithJobs(t, raftfsm.Level)
	const path = "/v1/policies/p"
	b.put(path, `{"allow":[{"agents":["CI"],"tools":["desk/refund"],"claims":{"actor":"ann"}}]}`)
	var read manifest.Policy
	b.read(path, &read)
	writeBack := func() answer {
		text, err := json.Marshal(manifest.Declared(&read))
		if err != nil {
			t.Fatal(err)
		}
		return b.do(wire.RoleOwner, http.MethodPut, path, string(text))
	}
	b.wants(writeBack(), http.StatusOK, `"unchanged"`)
	read.Spec.Allow[0].Claims = nil
	b.wants(writeBack(), http.StatusUnprocessableEntity, "older ones drop them")
	read.Metadata.Labels = nil
	b.wants(writeBack(), http.StatusOK, `"changed"`)
}

func TestGrantOnClaimsIsAPolicyOfItsOwnAndOwnArgumentsGiveOnlyTools(t *testing.T) {
	b := newDeskWithJobs(t, raftfsm.Level)
	const refund = `"agent":"CI","tools":["refund"]`
	b.wants(b.give(wire.RoleOwner, refund+`,"claims":{"ref":"refs/heads/main"}`), http.StatusOK, "May use refund under conditions")
	b.wants(b.give(wire.RoleOwner, refund+`,"claims":{"ref":"refs/heads/main"}`), http.StatusOK, "was given before")
	b.wants(b.give(wire.RoleOwner, refund+`,"claims":{"ref":"refs/heads/next"}`), http.StatusOK, `"created"`)
	b.wants(b.give(wire.RoleOwner, refund), http.StatusOK, "the limit on claims does not hold")
	b.wants(b.give(wire.RoleOwner, `"user":"corp#ann","tools":["*"],"claims":{"a":"b"}`), http.StatusUnprocessableEntity, "agent or a role")

	b.wants(b.give(wire.RoleOwner, `"agent":"CI","tools":["*"],"promptsAndResources":true,"own":{"repo":"repository"}`), http.StatusOK, "")
	for call, isAllowed := range map[string]bool{
		`"item":"get_a","arguments":{"repo":"acme/web"}`:      true,
		`"item":"get_a","arguments":{"repo":"acme/docs"}`:     false,
		`"item":"repo://acme/docs","action":"resources/read"`: false,
	} {
		question := `{"agent":"CI","claims":{"repository":"acme/web"},"upstream":"desk",` + call + `}`
		b.wants(b.do(wire.RoleOwner, http.MethodPost, wire.PathPolicyCheck, question), http.StatusOK, fmt.Sprint(`"allowed":`, isAllowed))
	}
}
