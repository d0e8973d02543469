package admin

import (
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/api/policytext"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/node/identity"
	"github.com/sallyport-gateway/sallyport/node/policy"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// newHelpDesk returns a fixture with the upstreams "desk" and "wiki", the agents A and B, and four users. The users ann and bob are in the
// group "sales", and bob and cy are in the group "leads".
func newHelpDesk(t *testing.T, level uint16) *bench {
	b := newBenchAt(t, level)
	b.put("/v1/identityproviders/corp", `{"clientID":"c","issuer":"https://login.example","claims":{"groups":"groups"}}`)
	for _, name := range []string{"desk", "wiki"} {
		b.put("/v1/upstreams/"+name, `{"url":"https://`+name+`.example"}`)
		b.apply(&raftfsm.PutTools{Upstream: name, Tools: []raftfsm.Tool{
			{Name: "get_a", Digest: []byte("d")}, {Name: "get_b", Digest: []byte("d")}, {Name: "refund", Digest: []byte("d")},
		}})
	}
	b.put("/v1/agents/A", `{"roles":["bots"]}`)
	b.put("/v1/agents/B", `{"roles":["bots"]}`)
	for name, groups := range map[string]string{"ann": "sales", "bob": "sales leads", "cy": "leads", "dee": "other"} {
		b.recordSignIn(name, b.now.UnixMilli(), strings.Fields(groups)...)
	}
	return b
}

func (b *bench) recordSignIn(name string, at int64, groups ...string) {
	b.apply(&raftfsm.PutUser{Time: at, User: raftfsm.User{
		ID: "corp#" + name, IdP: "corp", Subject: name, Name: "Dr. " + name, Groups: groups, GroupsTime: at, LoginTime: at,
	}})
}

type possibleCall struct{ caller, upstream, item string }

// decisions returns the policy engine's verdict for every call that the agents and users of newHelpDesk could make to its upstreams.
func (b *bench) decisions() map[possibleCall]string {
	engine, v, all := policy.New(b.store), b.store.Read(), map[possibleCall]string{}
	actions := map[string]string{
		"get_a": "tools/call", "get_b": "tools/call", "refund": "tools/call", "any other tool": "tools/call",
		"prompts": "prompts/get", "resources": "resources/read",
	}
	for _, caller := range strings.Fields("A B corp#ann corp#bob corp#cy corp#dee") {
		r := policy.NewRequest(v.AgentOrEmpty(caller), b.now)
		if strings.Contains(caller, "#") {
			r.Agent, r.User, r.Facts = raftfsm.AgentInteractive, caller, identity.FactsOf(v, caller, b.now)
		}
		for _, r.Upstream = range []string{"desk", "wiki"} {
			for r.Item, r.Action = range actions {
				verdict := engine.Check(r).Summary()
				if strings.HasPrefix(verdict, policytext.Needs) {
					verdict = policytext.AfterApproval
				}
				all[possibleCall{caller, r.Upstream, r.Item}] = verdict
			}
		}
	}
	return all
}

// predictedVerdict returns the verdict that the preview of an access change shows for the call c, or "" if the preview
// does not list c's caller.
func predictedVerdict(p *wire.AccessPreview, c possibleCall) string {
	for _, o := range p.Outcomes {
		switch {
		case !slices.ContainsFunc(o.Callers, func(g wire.NamedGrantee) bool { return g.Agent+g.User == c.caller }):
		case slices.Contains(o.Allowed, c.item):
			return policytext.Allowed
		case slices.Contains(o.AfterApproval, c.item):
			return policytext.AfterApproval
		case slices.Contains(o.Conditional, c.item):
			return policytext.Conditional
		default:
			return policytext.Denied
		}
	}
	return ""
}

// accessStep is a random API request that gives or removes access. It may affect only the listed callers and items, such as tools.
type accessStep struct {
	path, fields, upstream string
	callers, items         []string
}

func drawAccessStep(random *rand.Rand, level uint16) (s accessStep) {
	pick := func(choices ...string) (string, []string) {
		words := strings.Split(choices[random.IntN(len(choices))], "|")
		return words[0], words[1:]
	}
	holders := []string{
		`"user":"corp#ann"|corp#ann`, `"user":"corp#bob"|corp#bob`, `"agent":"A"|A`, `"role":"bots"|A|B`,
		`"group":"sales"|corp#ann|corp#bob`, `"group":"leads"|corp#bob|corp#cy`,
	}
	if level > raftfsm.Level12 {
		holders = append(holders, `"everyoneAt":"corp"|corp#ann|corp#bob|corp#cy|corp#dee`)
	}
	const tools = "|get_a|get_b|refund|any other tool"
	var tool string
	s.fields, s.callers = pick(holders...)
	tool, s.items = pick(tools+"|prompts|resources", "*"+tools, "get_*|get_a|get_b", "refund|refund")
	s.upstream, _ = pick("desk", "desk", "wiki")
	s.fields += fmt.Sprintf(`,"upstream":%q`, s.upstream)
	if random.IntN(2) == 0 {
		s.path, s.fields = wire.PathWithdrawal, s.fields+fmt.Sprintf(`,"method":"only","tool":%q`, tool)
		return s
	}
	terms, _ := pick("", `,"until":"2200-01-01"`, `,"approverGroup":"leads"`, `,"liftException":true`, `,"liftException":true`)
	if tool == "" {
		tool, terms = "*", terms+`,"promptsAndResources":true`
	}
	s.path, s.fields = wire.PathGrant, s.fields+fmt.Sprintf(`,"tools":[%q]`, tool)+terms
	return s
}

func TestRandomAccessChangesMatchTheirPreviews(t *testing.T) {
	for seed, level := range []uint16{raftfsm.Level12, raftfsm.Level, raftfsm.Level, raftfsm.Level} {
		b, random := newHelpDesk(t, level), rand.New(rand.NewPCG(uint64(seed), 1))
		b.put("/v1/policies/shared", `{"allow":[{"users":["corp#ann","corp#dee"],"groups":["corp#leads"],"agents":["A","B"],
			"tools":["desk/refund","wiki/*","*/get_a"],"prompts":["desk/*"]}]}`)
		b.put("/v1/policies/text", fmt.Sprintf(`{"cedar":%q}`, `permit (principal == User::"corp#bob", action, resource in Upstream::"desk");
			permit (principal in Group::"corp#sales", action, resource == Tool::"desk/get_b");`))
		for i := range 50 {
			step := drawAccessStep(random, level)
			if fault := b.tryAccessStep(step); fault != "" {
				t.Fatalf("seed %d, step %d, %s {%s}: %s", seed, i, step.path, step.fields, fault)
			}
		}
	}
}

func (b *bench) tryAccessStep(s accessStep) (fault string) {
	before, isRemoval := b.decisions(), s.path == wire.PathWithdrawal
	planned := wire.AccessAnswer{Preview: &wire.AccessPreview{}}
	got := b.do(wire.RoleSecurity, http.MethodPost, s.path+"?dryRun=true", "{"+s.fields+"}")
	isLift := strings.Contains(s.fields, "liftException")
	isRefused := (isRemoval && got.StatusCode == http.StatusConflict) || (isLift && strings.Contains(got.body, "has no exception"))
	if !isRefused {
		if err := json.Unmarshal([]byte(got.body), &planned); err != nil || got.StatusCode != http.StatusOK {
			return "the preview failed: " + got.body
		}
		done := b.do(wire.RoleSecurity, http.MethodPost, s.path, fmt.Sprintf(`{%s,"digest":%q}`, s.fields, planned.Digest))
		if len(planned.Preview.Exceptions) > 0 {
			b.wants(done, http.StatusUnprocessableEntity, "lift it first")
			s.callers = nil
		} else {
			b.wants(done, http.StatusOK, "")
		}
	}
	caveats := strings.Join(planned.Preview.Caveats, " ")
	for c, verdict := range b.decisions() {
		isMember := c.upstream == s.upstream && slices.Contains(s.callers, c.caller)
		isMeant := isMember && slices.Contains(s.items, c.item)
		switch predicted := predictedVerdict(planned.Preview, c); {
		case !isMeant && verdict != before[c]:
			fault = "it was " + before[c] + " and must not change"
		case isMember && !isRefused && predicted != verdict:
			fault = "the preview says " + predicted
		case !isMeant:
		case isRemoval && verdict != policytext.Denied && (len(s.callers) == 1 || (!isRefused && !strings.Contains(caveats, "Access remains"))):
			fault = "want it denied, or for a group a caveat"
		case !isRemoval && !isLift && verdict == policytext.Denied && !strings.Contains(caveats, "still denied"):
			fault = "want a caveat"
		case before[c] == policytext.AfterApproval && verdict == policytext.Allowed && !planned.Preview.EndsApproval:
			fault = "want the end of its approval announced"
		}
		if fault != "" {
			return fmt.Sprintf("%v is %s, but %s: %s", c, verdict, fault, got.body)
		}
	}
	return ""
}

func (b *bench) give(role wire.Role, fields string) answer {
	return b.do(role, http.MethodPost, wire.PathGrant, `{"upstream":"desk",`+fields+`}`)
}

func (b *bench) removeAccess(role wire.Role, fields string) answer {
	return b.do(role, http.MethodPost, wire.PathWithdrawal, `{"upstream":"desk","method":"only",`+fields+`}`)
}

const wholeServer = `"tools":["*"],"promptsAndResources":true`

func TestUserExcludedFromAGroupsAccessStaysDeniedUntilTheExclusionIsLifted(t *testing.T) {
	for _, level := range []uint16{raftfsm.Level12, raftfsm.Level} {
		b, call := newHelpDesk(t, level), possibleCall{"corp#ann", "desk", "refund"}
		b.wants(b.give(wire.RoleOwner, `"group":"sales","tools":["refund"]`), http.StatusOK, "Dr. ann")
		b.give(wire.RoleOwner, `"user":"corp#ann","tools":["refund"],"approverGroup":"leads"`)
		before := b.decisions()
		b.wants(b.removeAccess(wire.RoleOwner, `"group":"leads"`), http.StatusConflict, "Members have it through policy desk-sales-")
		b.recordSignIn("ann", 1, "sales")
		b.wants(b.removeAccess(wire.RoleOwner, `"user":"corp#ann"`), http.StatusOK, "as an exception")
		b.recordSignIn("ann", b.now.UnixMilli(), "sales")
		b.wants(b.removeAccess(wire.RoleOwner, `"user":"corp#ann"`), http.StatusConflict, "already")
		b.wants(b.give(wire.RoleOwner, `"group":"sales","tools":["refund"]`), http.StatusOK, "Calls by Dr. ann are still denied")
		const lift = `"user":"corp#ann","liftException":true,`
		b.wants(b.give(wire.RoleOwner, lift+`"tools":["refund"]`), http.StatusUnprocessableEntity, "no exception for exactly")
		if got := b.decisions()[call]; got != policytext.Denied {
			t.Errorf("level %d: the excepted call is %s, want it denied", level, got)
		}
		b.wants(b.give(wire.RoleOwner, lift+wholeServer), http.StatusOK, "is lifted")
		if got := b.decisions(); !maps.Equal(got, before) {
			t.Errorf("level %d: after the exception is lifted, the decisions are %v, want %v as before", level, got, before)
		}
	}
}

func TestGivingAccessWithAnApproverGroupCreatesADedicatedRole(t *testing.T) {
	b := newHelpDesk(t, raftfsm.Level)
	const refund = `"group":"sales","tools":["refund"]`
	roles := func() []*raftfsm.Role { return slices.Collect(b.store.Read().Roles()) }
	b.give(wire.RoleOwner, `"everyoneAt":"corp",`+wholeServer)
	b.wants(b.give(wire.RoleOwner, refund+`,"approverGroup":"leads"`), http.StatusOK, "let Dr. cy and Dr. dee call without approval")
	b.wants(b.give(wire.RoleOwner, refund+`,"until":"2200-01-01"`), http.StatusOK, `"afterApproval":["refund"]`)
	b.wants(b.give(wire.RoleOwner, refund+`,"approverGroup":"leads"`), http.StatusOK, "The end date does end the approval")
	widened := roles()[0].Name
	b.put("/v1/roles/"+widened, `{"protected":true,"groups":["corp#leads"],"users":["corp#dee"]}`)
	b.give(wire.RoleOwner, refund+`,"approverGroup":"leads"`)
	if got := roles(); len(got) != 2 || !got[0].Protected || !got[1].Protected {
		t.Errorf("got the roles %+v, want a second protected one, because the first has another member", got)
	}
	b.wants(b.removeAccess(wire.RoleOwner, `"group":"sales"`), http.StatusOK, "Calls by Dr. ann and Dr. bob will no longer wait")
	if got := roles(); len(got) != 1 || got[0].Name != widened {
		t.Errorf("got the roles %+v, want only the one that was edited", got)
	}
}

func TestTeamCanChangeOnlyItsOwnAccessRules(t *testing.T) {
	b := newHelpDesk(t, raftfsm.Level)
	b.put("/v1/teams/help", `{"owns":["desk*"],"urls":["https://desk.example"],"callers":["group/corp#*","user/corp#ann"]}`)
	b.tokens["help"] = b.mustIssue(wire.RoleOwner, "/v1/admin-tokens", `{"role":"team","team":"help"}`).Text
	b.wants(b.give(wire.RoleOwner, `"group":"sales","tools":["refund"],"approverGroup":"leads"`), http.StatusOK, "Policy approval-desk-")
	deny := document("/v1/policies/desk-no", `{"deny":[{"users":["corp#ann"],"tools":["desk/*"]}]}`)
	for _, c := range []struct {
		got    answer
		status int
		says   string
	}{
		{b.give("help", `"group":"sales","approverGroup":"leads",`+wholeServer), http.StatusOK, `"kind":"Role"`},
		{b.give("help", `"everyoneAt":"corp",`+wholeServer), http.StatusForbidden, "user/corp#*"},
		{b.removeAccess("help", `"user":"corp#ann"`), http.StatusConflict, "ask an administrator"},
		{b.removeAccess("help", `"group":"sales"`), http.StatusOK, "Access remains for the group sales (2 members), through policy approval-"},
		{b.do("help", http.MethodPost, wire.PathWithdrawal+"?dryRun=true", `{"upstream":"desk","user":"ann"}`), http.StatusForbidden, "only"},
		{b.do("help", http.MethodPost, wire.PathChanges, changeBody("", deny)), http.StatusForbidden, "spec.deny is closed"},
	} {
		b.wants(c.got, c.status, c.says)
		if strings.Contains(c.got.body, "Dr.") || strings.Contains(c.got.body, "corp#bob") {
			t.Errorf("the team got %s, want no person named", c.got.body)
		}
	}
}

func TestAccessPreviewShowsWhichToolsAUserWithoutGroupsMayUse(t *testing.T) {
	b := newHelpDesk(t, raftfsm.Level)
	b.recordSignIn("dee", 1)
	b.give(wire.RoleOwner, `"group":"sales","tools":["refund"],"approverGroup":"leads"`)
	const want = "May still not use refund. May use all other tools, prompts and resources."
	b.wants(b.give(wire.RoleOwner, `"everyoneAt":"corp",`+wholeServer), http.StatusOK, want)
}

func TestRemovingAccessForAnUnknownUserOrToolRequiresAllowUnknown(t *testing.T) {
	b := newHelpDesk(t, raftfsm.Level)
	b.wants(b.give(wire.RoleOwner, `"everyoneAt":"corp",`+wholeServer), http.StatusOK, "")
	for fields, says := range map[string]string{
		`"user":"corp#anm"`:                 "no known person has the id corp#anm",
		`"user":"corp#ann","tool":"refnud"`: "desk has listed no tool that matches refnud",
		`"user":"corp#ann","tool":"gte_*"`:  "desk has listed no tool that matches gte_*",
	} {
		b.wants(b.removeAccess(wire.RoleOwner, fields), http.StatusConflict, says)
		b.wants(b.removeAccess(wire.RoleOwner, fields+`,"allowUnknown":true`), http.StatusOK, "as an exception")
	}
	b.wants(b.give(wire.RoleOwner, `"user":"corp#new","tools":["next"]`), http.StatusOK, "")
	b.wants(b.removeAccess(wire.RoleOwner, `"user":"corp#new","tool":"next"`), http.StatusOK, "is removed")
}

func TestGivingAccessToAnotherGoogleDomainReplacesThePreviousDomain(t *testing.T) {
	b := newHelpDesk(t, raftfsm.Level)
	b.put("/v1/identityproviders/google", `{"clientID":"c","issuer":"https://accounts.google.com","claims":{"attributes":["hd"]}}`)
	const everyone = wholeServer + `,"everyoneAt":"google","hostedDomain":`
	b.wants(b.give(wire.RoleOwner, everyone+`"crop.example"`), http.StatusOK, "")
	corrected := b.give(wire.RoleOwner, everyone+`"corp.example"`)
	for domain, want := range map[string]bool{"crop.example": false, "corp.example": true} {
		r := policy.NewRequest(&raftfsm.Agent{Name: raftfsm.AgentInteractive}, b.now)
		r.User, r.Claims = "google#1", map[string]string{"hd": domain}
		r.Action, r.Upstream, r.Item = "tools/call", "desk", "refund"
		if got := policy.New(b.store).Check(r).Allowed; got != want {
			t.Errorf("a user of %s may call: got %t, want %t", domain, got, want)
		}
	}
	b.wants(corrected, http.StatusOK, "permits everyone at google in the domain corp.example")
	b.wants(corrected, http.StatusOK, "The domain crop.example loses this access")
}
