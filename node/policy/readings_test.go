package policy

import (
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/api/policytext"
	"github.com/sallyport-gateway/sallyport/node/identity/person"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const (
	permitEverybody = `permit (principal, action, resource);`
	permitAgents    = `permit (principal is Agent, action, resource);`
	isContractor    = `principal.hasTag("type") && principal.getTag("type") == "contractor"`
)

func callWith(facts person.Facts) Request {
	return Request{
		Agent: "A", AgentIndex: 1, User: "corp#ann", Facts: facts, Action: "tools/call", Upstream: "pay", Item: "run",
		Arguments: []byte(`{"email":"x"}`),
	}
}

func forbidWhen(condition string) string {
	return permitEverybody + `forbid (principal is User, action, resource) when { ` + condition + ` };`
}

func permitWhen(condition string) string {
	return permitAgents + `permit (principal is User, action, resource) when { ` + condition + ` };`
}

func TestUncertainOrUnknownUserFactsCanDenyButNotGrantAccess(t *testing.T) {
	nested := person.Facts{Groups: []string{"corp#inner"}, Doubts: &person.Doubts{ClaimedGroups: []string{"corp#outer", "corp#other"}}}
	renamed := person.Facts{Doubts: &person.Doubts{FormerGroups: []string{"corp#outer"}}}
	wasContractor := person.Facts{Doubts: &person.Doubts{Claims: map[string]string{"type": "contractor"}}}
	moved := person.Facts{Email: "old@corp", Doubts: &person.Doubts{Email: "new@corp", EmailSource: "SCIM"}}
	stranger := person.Facts{Unknown: &person.Unknown{Email: true, Claims: []string{"type"}, Reason: "sign in"}}
	twoSources := person.Facts{Doubts: &person.Doubts{FormerGroups: []string{"corp#outer"}, ClaimedGroups: []string{"corp#other"}}}
	const inOther = `principal in Group::"corp#other"`
	const inOuter, noType = `principal in Group::"corp#outer"`, "attribute type of user corp#ann is not known: sign in"
	for name, test := range map[string]struct {
		cedar string
		facts person.Facts
		// denial is text that the explanation of the denial must contain, or empty if the call must be allowed.
		denial string
	}{
		"a claimed group is forbidden":     {forbidWhen(inOuter), nested, "lists corp#outer, although SCIM does not"},
		"also through a role":              {forbidWhen(`principal in Role::"outsiders"`), nested, "lists corp#outer, although"},
		"a claimed group is not permitted": {permitWhen(inOuter), nested, "no policy permits"},
		"nor exempt from a forbid":         {forbidWhen("!(" + inOuter + ")"), nested, "forbidden"},
		"a certain group is permitted":     {permitWhen(`principal in Group::"corp#inner"`), nested, ""},
		"a former name is forbidden":       {forbidWhen(inOuter), renamed, "was called corp#outer"},
		"and excluded from a permit":       {permitWhen("!(" + inOuter + ")"), renamed, "was called corp#outer"},
		"a stored attribute is forbidden":  {forbidWhen(isContractor), wasContractor, "the last sign-in supplied type"},
		"but not permitted":                {permitWhen(isContractor), wasContractor, "no policy permits"},
		"a new address is forbidden":       {forbidWhen(`principal.email == "new@corp"`), moved, "SCIM has an email address"},
		"and so is the old one":            {forbidWhen(`principal.email == "old@corp"`), moved, "forbidden"},
		"both addresses are permitted":     {permitWhen(`principal.email like "*@corp"`), moved, ""},
		"one doubt does not lift another":  {forbidWhen(inOuter + " && !(" + inOther + ")"), twoSources, "was called corp#outer"},
		"two doubts add up":                {forbidWhen(inOuter + " && " + inOther), twoSources, "SCIM does not; a renamed"},

		"an unknown attribute is forbidden": {forbidWhen(isContractor), stranger, noType},
		"and so is its absence":             {forbidWhen(`!principal.hasTag("type")`), stranger, noType},
		"its absence is not permitted":      {permitWhen("!(" + isContractor + ")"), stranger, noType},
		"a computed name may be its name":   {forbidWhen(`principal.hasTag(resource.name)`), stranger, noType},
		"an unknown address is forbidden":   {forbidWhen(`principal.email like "*@agency"`), stranger, "email address of user"},
		"also by the user's id":             {forbidWhen(`User::"corp#ann".email like "*@agency"`), stranger, "email address of user"},
		"and to the user's agent": {
			permitEverybody + `forbid (principal is Agent, action, resource) when { context.onBehalfOf.hasTag("type") };`, stranger, noType,
		},
		"an agent's label is known": {
			permitEverybody + `forbid (principal is Agent, action, resource) when { ` + isContractor + ` };`, stranger, "",
		},
		"another attribute is absent": {forbidWhen(`principal.hasTag("site")`), stranger, ""},
		"another tool is forbidden":   {forbidWhen(isContractor + ` && resource.name == "delete"`), stranger, ""},
		"an argument is no address":   {forbidWhen(`principal.idp == "corp" && context.arguments.email == "y"`), stranger, ""},
	} {
		t.Run(name, func(t *testing.T) {
			s := newStore(t, map[string]string{"p": test.cedar})
			s.apply(&raftfsm.PutRole{Role: raftfsm.Role{Name: "outsiders", Groups: []string{"corp#outer"}}})
			e, r, want := New(s), callWith(test.facts), test.denial == ""
			version, _ := e.Current()
			certain := callWith(person.Facts{Email: r.Email, Groups: r.Groups})
			// Check twice, because the second round is answered from the engine's caches and must give the same results.
			for range 2 {
				e.Check(certain)
				e.MayList(certain)
				if d := e.Check(r); d.Allowed != want || !strings.Contains(d.Reason(), test.denial) {
					t.Errorf("allowed = %t (%s), want %t (%s)", d.Allowed, d.Reason(), want, test.denial)
				}
				for question, got := range map[string]bool{
					"MayList": e.MayList(r), "MayUse": e.MayUse(r), "MayUseSoon": e.MayUseSoon(r),
					"Outlook": version.Survey(r).Outlook(r.Action, r.Upstream, r.Item).Verdict != policytext.Denied,
				} {
					if got != want {
						t.Errorf("%s = %t, want %t", question, got, want)
					}
				}
			}
		})
	}
}

func TestUserWithTwoConflictingEmailAddressesIsSubjectToThePoliciesForBoth(t *testing.T) {
	s := newStore(t, map[string]string{"p": permitEverybody + `
		@approval("leads") forbid (principal is User, action, resource) when { principal.email == "old@corp" };
		@approval("legal") forbid (principal is User, action, resource) when { principal.email == "new@corp" };`})
	s.apply(&raftfsm.PutPolicy{Policy: raftfsm.Policy{Name: "trial", Shadow: true, Cedar: forbidWhen(`principal.email == "new@corp"`)}})
	d := New(s).Check(callWith(person.Facts{Email: "old@corp", Doubts: &person.Doubts{Email: "new@corp", EmailSource: "SCIM"}}))
	if got := strings.Join(d.Approvers, " "); d.Allowed || got != "leads legal" || !strings.HasPrefix(d.Shadow, "would be denied") {
		t.Errorf("got the approvers %q and the trial %q, want both approvers and a denial", got, d.Shadow)
	}
}

func TestUnknownUserFactsAreExplainedOnlyIfTheyAffectTheDecision(t *testing.T) {
	r := callWith(person.Facts{Unknown: &person.Unknown{Claims: []string{"type"}, Reason: "sign in"}})
	for cedar, want := range map[string]bool{
		forbidWhen(isContractor): true, permitWhen(isContractor): true, forbidWhen(`principal.hasTag("site")`): false,
		forbidWhen(isContractor + ` && resource in Upstream::"other"`): false,
		// No policy permits the user here, so the user's unknown attribute makes no difference and needs no explanation.
		permitAgents + `forbid (principal, action, resource) when { ` + isContractor + ` };`: false,
	} {
		if got := New(newStore(t, map[string]string{"p": cedar})).UnknownFacts(r); (got != "") != want {
			t.Errorf("%s: got the explanation %q, want one: %t", cedar, got, want)
		}
	}
}

func TestRespellingAURIDoesNotBypassAForbidPolicyOnAUsersFormerGroup(t *testing.T) {
	e := New(newStore(t, map[string]string{"p": permitAgents + `
		permit (principal is User, action, resource == Resource::"pay/FILE:///a");
		forbid (principal in Group::"corp#outer", action, resource == Resource::"pay/file:///a");`}))
	for doubts, want := range map[*person.Doubts]bool{nil: true, {FormerGroups: []string{"corp#outer"}}: false} {
		r := callWith(person.Facts{Doubts: doubts})
		r.Action, r.Item = "resources/read", "FILE:///a"
		if _, d := CheckAllForms(e.Check, r); d.Allowed != want {
			t.Errorf("with the doubts %v, allowed = %t (%s), want %t", doubts, d.Allowed, d.Reason(), want)
		}
	}
}

func TestAccessReportMentionsAnUnknownUserAttributeOnlyIfAPolicyReadsIt(t *testing.T) {
	r := callWith(person.Facts{Unknown: &person.Unknown{Claims: []string{"type"}, Reason: "sign in"}})
	for cedar, want := range map[string]bool{permitWhen(isContractor): true, permitEverybody: false} {
		version, _ := New(newStore(t, map[string]string{"p": cedar})).Current()
		if got := version.Survey(r).UnknownFact(); strings.Contains(got, "attribute type") != want {
			t.Errorf("%s: got the explanation %q, want one: %t", cedar, got, want)
		}
	}
}
