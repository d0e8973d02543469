package policy

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/go-json-experiment/json/jsontext"
	"pgregory.net/rapid"

	"github.com/sallyport-gateway/sallyport/api/policytext"
	"github.com/sallyport-gateway/sallyport/node/identity/person"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const (
	onMain       = "refs/heads/main"
	permitsAll   = `permit (principal, action, resource);`
	refIsNotMain = `context.workload.hasTag("ref") && context.workload.getTag("ref") != "refs/heads/main"`
)

var ciAgent = &raftfsm.Agent{Name: "CI", Clients: []string{"gh#repo:acme/*"}, Labels: map[string]string{"environment": "test"}}

// jobCalls returns a cacheable call of site/deploy. Without claims, the caller has a gateway token.
func jobCalls(claims map[string]string, attributes ...string) Request {
	r := NewRequest(ciAgent, time.Now())
	r.AgentIndex = 1
	r.Action = actionCallTool
	r.Upstream = "site"
	r.Item = "deploy"
	if claims != nil {
		r.Workload = person.NewWorkload("gh#job", claims, attributes)
	}
	return r
}

func (s *store) putClaimRules(name string, rules ...raftfsm.PolicyRule) {
	s.t.Helper()
	text := RulesToCedar(rules)
	if _, err := Validate(s.Read(), name, text); err != nil {
		s.t.Fatal(err)
	}
	s.apply(&raftfsm.PutPolicy{Policy: raftfsm.Policy{Name: name, Cedar: text, Rules: rules}})
}

func TestCallerWithoutAClaimPassesNoRuleThatReadsIt(t *testing.T) {
	user := jobCalls(nil)
	user.User = "corp#ann"
	for name, policies := range map[string]map[string]string{
		"a forbid behind hasTag": {"all": permitsAll, "main": `forbid (principal, action, resource) when { ` + refIsNotMain + ` };`},
		"a negated permit":       {"main": `permit (principal, action, resource) unless { ` + refIsNotMain + ` };`},
	} {
		e := New(newStore(t, policies))
		if d := e.Check(jobCalls(map[string]string{"ref": onMain})); !d.Allowed {
			t.Errorf("%s denies a job on main: %s", name, d.Reason())
		}
		if d := e.Check(jobCalls(map[string]string{"ref": "refs/heads/draft"})); d.Allowed {
			t.Errorf("%s allows a job on another branch", name)
		}
		for who, r := range map[string]Request{"a pod": jobCalls(map[string]string{"pod": "p"}), "a token": jobCalls(nil), "a person": user} {
			d := e.Check(r)
			if d.Allowed || !strings.Contains(d.Reason(), "has no claim ref") || d.SuggestedPolicy != "" {
				t.Errorf("%s, called by %s: got %+v, want a denial that names the claim and suggests no permit", name, who, d)
			}
			if e.MayList(r) || e.MayUse(r) {
				t.Errorf("%s lists the tool for %s", name, who)
			}
		}
	}
}

func TestRuleForABranchAdmitsAStrangersEventOnlyByName(t *testing.T) {
	type claims = map[string]string
	for _, c := range []struct {
		rule       claims
		event, ref string
		want       bool
	}{
		{claims{"ref": onMain}, "schedule", onMain, true},
		{claims{"ref": onMain}, "issue_comment", onMain, false},
		{claims{"ref": onMain}, "workflow_run", onMain, false},
		{claims{"ref": onMain}, "pull_request_target", onMain, false},
		{claims{"ref": onMain}, "pull_request", onMain, false}, // a merged one
		{claims{"ref": onMain}, "a_future_event", onMain, false},
		{claims{"sub": "job"}, "issue_comment", onMain, false},
		{claims{"environment": "web"}, "issue_comment", onMain, false},
		{claims{"environment": "web"}, "pull_request", "refs/pull/2/merge", true},
		{claims{"repository": "acme/web"}, "issue_comment", onMain, true},
		{claims{"ref": onMain, "event_name": "issue_comment"}, "issue_comment", onMain, true},
		{claims{"ref": onMain, "event_name": "pull_request_target"}, "pull_request_target", onMain, true},
	} {
		job := func(event string) Request {
			return jobCalls(claims{"event_name": event, "ref": c.ref, "environment": "web", "repository": "acme/web"})
		}
		tools := []string{"site/deploy"}
		for kind, rules := range map[string][]raftfsm.PolicyRule{
			"allow": {{Agents: []string{"CI"}, Tools: tools, Claims: c.rule}},
			"deny":  {{Agents: []string{"CI"}, Tools: tools}, {Everyone: true, Deny: true, Tools: tools, UnlessClaims: c.rule}},
		} {
			s := newStore(t, nil)
			s.putClaimRules("p", rules...)
			e := New(s)
			e.Check(job("push")) // fills the cache
			d := e.Check(job(c.event))
			if d.Allowed != c.want || e.MayList(job(c.event)) != c.want {
				t.Errorf("%s rule for %v, event %s: allowed is %t, want it and the listing to be %t", kind, c.rule, c.event, d.Allowed, c.want)
			}
			if !c.want && !strings.Contains(d.Reason(), "also names event_name") {
				t.Errorf("%s rule for %v, event %s: the reason is %q, want the remedy", kind, c.rule, c.event, d.Reason())
			}
		}
	}
}

func TestPermitForABranchIsNotWiderThanOneForAStrangersEvent(t *testing.T) {
	for event, want := range map[string]bool{"push": true, "issue_comment": false} {
		s := newStore(t, nil)
		rule := raftfsm.PolicyRule{Agents: []string{"CI"}, Tools: []string{"site/deploy"}, Claims: map[string]string{"ref": onMain}}
		s.putClaimRules("branch", rule)
		rule.Claims = map[string]string{"ref": onMain, "event_name": event}
		s.putClaimRules("event", rule)
		version, _ := New(s).Current()
		survey := version.Survey(NewRequest(ciAgent, time.Now()))
		_, hasWider := survey.WiderPermit("site", "deploy", NewTerms(rule))
		clauses := survey.Outlook(actionCallTool, "site", "deploy").Clauses
		isOverridden := slices.ContainsFunc(clauses, func(c policytext.Clause) bool { return c.OverriddenBy != "" })
		if hasWider != want || isOverridden != want {
			t.Errorf("%s: has a wider permit is %t, and overridden is %t, want %t", event, hasWider, isOverridden, want)
		}
	}
}

func TestForbidOnAClaimSparesTheItemsThatItDoesNotName(t *testing.T) {
	forbid := `forbid (principal, action, resource) when { ` + refIsNotMain + ` && resource.name == "deploy" };`
	r := jobCalls(nil)
	r.Item = "read"
	if d := New(newStore(t, map[string]string{"all": permitsAll, "main": forbid})).Check(r); !d.Allowed {
		t.Errorf("another tool is denied: %s", d.Reason())
	}
}

// One engine decides all calls, so a cached decision or list that reaches another workload shows as a difference from the model.
func TestRulesOnClaimsAgreeWithAModelForEveryWorkload(t *testing.T) {
	values := rapid.SampledFrom([]string{"a", "b"})
	names := rapid.SampledFrom([]string{"ref", "repository"})
	claims := rapid.MapOf(names, values)
	rapid.Check(t, func(t *rapid.T) {
		s := newStore(t, nil)
		var rules []raftfsm.PolicyRule
		for i := range rapid.IntRange(1, 3).Draw(t, "rules") {
			rule := raftfsm.PolicyRule{Agents: []string{"CI"}, Tools: []string{"site/deploy"}, Deny: i > 0 && rapid.Bool().Draw(t, "deny")}
			var arguments []raftfsm.PolicyArgument
			if rapid.Bool().Draw(t, "limits an argument") {
				arguments = []raftfsm.PolicyArgument{{Name: "repo", Claim: names.Draw(t, "own")}}
			}
			if rule.Deny {
				rule.UnlessClaims, rule.Unless = claims.Draw(t, "claims"), arguments
			} else {
				rule.Claims, rule.Arguments = claims.Draw(t, "claims"), arguments
			}
			rules = append(rules, rule)
			s.putClaimRules(fmt.Sprint("p", i), rule)
		}
		e := New(s)
		for range 12 {
			token := claims.Draw(t, "token")
			if len(token) == 0 {
				token = nil
			}
			repo := values.Draw(t, "repo")
			r := jobCalls(token)
			r.Arguments = jsontext.Value(`{"repo":"` + repo + `"}`)
			isMet := func(rule raftfsm.PolicyRule, anyRepo bool) bool {
				wanted := map[string]string{}
				maps.Copy(wanted, rule.Claims)
				maps.Copy(wanted, rule.UnlessClaims)
				limits := slices.Concat(rule.Arguments, rule.Unless)
				for name, value := range wanted {
					if token[name] != value {
						return false
					}
				}
				if len(limits) > 0 {
					return token[limits[0].Claim] == repo || (anyRepo && token[limits[0].Claim] != "")
				}
				return !rule.Deny || len(wanted) > 0
			}
			passes := func(anyRepo bool) bool {
				return slices.ContainsFunc(rules, func(r raftfsm.PolicyRule) bool { return !r.Deny && isMet(r, anyRepo) }) &&
					!slices.ContainsFunc(rules, func(r raftfsm.PolicyRule) bool { return r.Deny && !isMet(r, anyRepo) })
			}
			if d := e.Check(r); d.Allowed != passes(false) {
				t.Fatalf("the call of %v for %s: allowed is %t, want %t (%s)", token, repo, d.Allowed, !d.Allowed, d.Reason())
			}
			if got := e.MayList(r); got != passes(true) {
				t.Fatalf("the list of %v: listed is %t, want %t", token, got, !got)
			}
			if _, isShared := e.ListClass(r); isShared && ReadsClaims(RulesToCedar(rules)) {
				t.Fatal("the workloads share a class of lists, although a rule tells them apart")
			}
		}
	})
}

func TestForbidThatTakesAnAttributeForALabelDeniesInEitherReading(t *testing.T) {
	forbid := func(condition string) *Engine {
		return New(newStore(t, map[string]string{"all": permitsAll, "f": `forbid (principal, action, resource) when { ` + condition + ` };`}))
	}
	const (
		otherRef      = `principal.hasTag("ref") && principal.getTag("ref") != "refs/heads/main"`
		isTest        = `principal.hasTag("environment") && principal.getTag("environment") == "test"`
		otherArgument = `principal.hasTag("ref") && context.arguments has ref && context.arguments.ref != principal.getTag("ref")`
		failsForJob   = `principal.hasTag("ref") && principal.getTag("ref") < 1`
	)
	for _, c := range []struct {
		condition string
		claims    map[string]string
		want      bool
	}{
		{otherRef, map[string]string{"ref": onMain}, true},
		{otherRef, map[string]string{"ref": "refs/heads/draft"}, false},
		{otherRef, nil, true},
		{isTest, map[string]string{"environment": "production"}, false}, // the agent's own label still counts
		{otherArgument, map[string]string{"ref": "a"}, true},
		{otherArgument, map[string]string{"ref": "b"}, false},
		{failsForJob, map[string]string{"ref": "a"}, false},
	} {
		e := forbid(c.condition)
		e.Check(jobCalls(map[string]string{"ref": onMain}, "ref", "environment")) // fills the cache
		r := jobCalls(c.claims, "ref", "environment")
		r.Arguments = jsontext.Value(`{"ref":"a"}`)
		if d := e.Check(r); d.Allowed != c.want {
			t.Errorf("%s, with %v: allowed is %t, want %t (%s)", c.condition, c.claims, d.Allowed, c.want, d.Reason())
		}
	}
	permit := `permit (principal, action, resource) when { principal.hasTag("ref") };`
	if New(newStore(t, map[string]string{"p": permit})).Check(jobCalls(map[string]string{"ref": onMain}, "ref")).Allowed {
		t.Error("a permit for a label is met by a claim")
	}
}

func TestDenialNamesTheClaimButNotThePermittedValue(t *testing.T) {
	s := newStore(t, nil)
	s.putClaimRules("p", raftfsm.PolicyRule{
		Agents: []string{"CI"}, Tools: []string{"site/deploy"}, Claims: map[string]string{"environment": "merger"},
		Arguments: []raftfsm.PolicyArgument{{Name: "repo", Claim: "repository"}},
	})
	for environment, want := range map[string]string{
		"test": "the claim environment is not a permitted value", "merger": "the argument repo is not the caller's claim repository",
	} {
		r := jobCalls(map[string]string{"environment": environment, "repository": "acme/web"})
		r.Arguments = jsontext.Value(`{"repo":"acme/docs"}`)
		if got := New(s).Check(r).ReasonForCaller(r); !strings.Contains(got, want) || strings.Contains(got, "merger") {
			t.Errorf("the reason is %q, want %q without the rule's value", got, want)
		}
	}
}

func TestSurveyCallsARuleOnClaimsConditionalOnlyIfTheCallerCanBeAWorkload(t *testing.T) {
	s := newStore(t, nil)
	s.putClaimRules("p", raftfsm.PolicyRule{
		Agents: []string{"CI"}, Tools: []string{"site/deploy"}, Claims: map[string]string{"ref": onMain},
	})
	version, _ := New(s).Current()
	got := version.Survey(NewRequest(ciAgent, time.Now())).Outlook(actionCallTool, "site", "deploy")
	if got.Verdict != policytext.Conditional || got.Clauses[0].Condition != `when { claim ref == "refs/heads/main" }` {
		t.Errorf("the outlook of an agent with clients is %+v, want the condition", got)
	}
	got = version.Survey(NewRequest(&raftfsm.Agent{Name: "CI"}, time.Now())).Outlook(actionCallTool, "site", "deploy")
	if got.Verdict != policytext.Denied {
		t.Errorf("the outlook of an agent without clients is %+v, want a denial", got)
	}
}

func TestWiderPermitDefeatsAClaimUnlessItIsAnAlternativeOrADenyRuleHolds(t *testing.T) {
	allow := func(claims map[string]string) raftfsm.PolicyRule {
		return raftfsm.PolicyRule{Agents: []string{"CI"}, Tools: []string{"site/deploy"}, Claims: claims}
	}
	limited := allow(map[string]string{"ref": onMain})
	deny := raftfsm.PolicyRule{Everyone: true, Deny: true, Tools: limited.Tools, UnlessClaims: limited.Claims}
	for name, c := range map[string]struct {
		others []raftfsm.PolicyRule
		want   bool
	}{
		"alone":          {nil, false},
		"no condition":   {[]raftfsm.PolicyRule{allow(nil)}, true},
		"another claim":  {[]raftfsm.PolicyRule{allow(map[string]string{"actor": "ann"})}, true},
		"another branch": {[]raftfsm.PolicyRule{allow(map[string]string{"ref": "refs/heads/release"})}, false},
		"a deny rule":    {[]raftfsm.PolicyRule{allow(nil), deny}, false},
	} {
		s := newStore(t, nil)
		for i, rule := range append(c.others, limited) {
			s.putClaimRules(fmt.Sprint("p", i), rule)
		}
		version, _ := New(s).Current()
		if _, got := version.Survey(NewRequest(ciAgent, time.Now())).WiderPermit("site", "deploy", NewTerms(limited)); got != c.want {
			t.Errorf("%s: found a wider permit is %t, want %t", name, got, c.want)
		}
	}
}

func TestCedarMustNameTheClaimsThatItReads(t *testing.T) {
	for _, condition := range []string{
		`context has workload`, `context.workload.hasTag(resource.name)`, `{w: context.workload}.w.hasTag("ref")`,
		`Workload::"caller".hasTag("ref")`,
	} {
		if _, err := Validate(newStore(t, nil).Read(), "p", `forbid (principal, action, resource) when { `+condition+` };`); err == nil {
			t.Errorf("%s is accepted, although a caller without the claim would escape the forbid", condition)
		}
	}
}
