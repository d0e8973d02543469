package policy

import (
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/api/policytext"
	"github.com/sallyport-gateway/sallyport/node/identity/person"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

var noon = time.Date(2030, 1, 1, 12, 0, 0, 0, time.UTC)

func afterHR(r raftfsm.PolicyRule) raftfsm.PolicyRule {
	r.Deny = true
	r.Tools = []string{"accounting/*"}
	r.After = &raftfsm.PolicyAfter{Tools: []string{"hr/*"}, WithinMillis: time.Hour.Milliseconds()}
	return r
}

func storeWithGuards(t *testing.T, rules ...raftfsm.PolicyRule) *store {
	s := newStore(t, map[string]string{"all": "permit (principal, action, resource);"})
	s.apply(&raftfsm.PutUpstream{Upstream: raftfsm.Upstream{Name: "hr", URL: "https://hr.example", Grant: raftfsm.GrantNone}})
	s.apply(&raftfsm.PutPolicy{Policy: raftfsm.Policy{Name: "p", Rules: rules, Cedar: RulesToCedar(rules)}})
	return s
}

func readOfHR(ago time.Duration) []raftfsm.CallMark {
	item := raftfsm.MarkedItem{Upstream: "hr", Action: actionCallTool, Name: "read"}
	return []raftfsm.CallMark{{Item: item, Time: noon.Add(-ago).UnixMilli()}}
}

// A guard that a mark has set off must decide like the same rule without `after`, and any other like no rule at all. That includes users
// with unknown groups, doubtful groups and a second id.
func TestGuardDecidesLikeItsPlainRuleOnlyAfterAnEarlierCall(t *testing.T) {
	ask := &raftfsm.PolicyApproval{By: "leads"}
	for _, rule := range []raftfsm.PolicyRule{
		{Everyone: true},
		{Everyone: true, Approval: ask},
		{Everyone: true, Until: "2029-12-31"},
		{Agents: []string{"A"}},
		{Agents: []string{"B"}},
		{Roles: []string{"finance"}, Approval: ask},
		{Groups: []string{"corp#temps"}},
		{Groups: []string{"corp#temps"}, Approval: ask},
		{Users: []string{"corp#nick"}},
		{EveryoneAt: []string{"corp"}},
	} {
		rule = afterHR(rule)
		plain := rule
		plain.After = nil
		engine, model := New(storeWithGuards(t, rule)), New(storeWithGuards(t, plain))
		for _, facts := range []person.Facts{
			{},
			{Groups: []string{"corp#temps"}},
			{GroupsUnknown: "they have expired"},
			{Doubts: &person.Doubts{ClaimedGroups: []string{"corp#temps"}}},
			{Doubts: &person.Doubts{LinkedIDs: []string{"corp#nick"}}},
		} {
			r := finance(`{}`)
			r.AgentIndex = 1
			r.Time = noon
			r.User, r.Facts = "corp#ann", facts
			want := model.Check(r).Summary()
			for _, marks := range [][]raftfsm.CallMark{nil, readOfHR(time.Minute), readOfHR(time.Hour)} {
				r.Marks = marks
				d := engine.Check(r)
				if isRecent := reflect.DeepEqual(marks, readOfHR(time.Minute)); isRecent && d.Summary() != want {
					t.Errorf("%+v with %+v after a read: %s, want %s", rule, facts, d.Summary(), want)
				} else if !isRecent && (!d.Allowed || d.AwaitsMarks() != (want != policytext.Allowed)) {
					t.Errorf("%+v with %+v without a recent read: %s, and awaits marks: %t; want it allowed, and to await marks if the rule could "+
						"apply", rule, facts, d.Summary(), d.AwaitsMarks())
				}
				if !engine.MayList(r) || !engine.MayUse(r) {
					t.Errorf("%+v with %+v hides the tool, want it listed", rule, facts)
				}
			}
			version, _ := engine.Current()
			verdict := version.Survey(r).Outlook(actionCallTool, r.Upstream, r.Item).Verdict
			wantVerdict := map[bool]string{true: policytext.Allowed, false: policytext.Conditional}[want == policytext.Allowed]
			if verdict != wantVerdict {
				t.Errorf("%+v with %+v has the outlook %s, want %s", rule, facts, verdict, wantVerdict)
			}
		}
	}
}

func TestCallThatWaitsForApprovalStillAwaitsTheMarksOfAnotherRule(t *testing.T) {
	refusing := afterHR(raftfsm.PolicyRule{Everyone: true})
	refusing.After.Tools = []string{"hr/export"}
	asking := afterHR(raftfsm.PolicyRule{Everyone: true, Approval: &raftfsm.PolicyApproval{By: "leads"}})
	r := finance(`{}`)
	r.Time, r.Marks = noon, readOfHR(time.Minute)
	if d := New(storeWithGuards(t, asking, refusing)).Check(r); !d.NeedsApproval() || !d.AwaitsMarks() {
		t.Errorf("the call is %s, and awaits marks: %t; want an approval that awaits them", d.Summary(), d.AwaitsMarks())
	}
}

func TestMarksOfAPersonsOtherIDsCount(t *testing.T) {
	s := storeWithGuards(t, afterHR(raftfsm.PolicyRule{Everyone: true}))
	s.apply(&raftfsm.PutCallMarks{Agent: "A", User: "corp#nick", Marks: readOfHR(time.Minute)})
	for want, r := range map[int]Request{
		1: {Agent: "A", User: "corp#ann", Facts: person.Facts{Doubts: &person.Doubts{LinkedIDs: []string{"corp#nick"}}}},
		0: {Agent: "A", User: "corp#ann"},
	} {
		if got := len(MarksOf(s.Read(), &r)); got != want {
			t.Errorf("a user with the doubts %+v has %d marks, want %d", r.Doubts, got, want)
		}
	}
}

func FuzzTriggerSurvivesItsTranslation(f *testing.F) {
	f.Add("hr/*", `files/a b%20"c\`)
	f.Fuzz(func(t *testing.T, tool, resource string) {
		if tool == "" || resource == "" || len(tool+resource) > 1000 || strings.ContainsRune(tool+resource, '\uFFFD') {
			t.Skip()
		}
		rule := afterHR(raftfsm.PolicyRule{Everyone: true})
		rule.After.Tools = []string{tool, "hr/x"}
		rule.After.Resources = []string{resource}
		rules := []raftfsm.PolicyRule{rule}
		all, err := statements(&raftfsm.Policy{Rules: rules, Cedar: RulesToCedar(rules)})
		if err != nil || !slices.Equal(all[0].after.Items(), rule.After.Items()) || all[0].after.Within() != time.Hour {
			t.Fatalf("the translation %s does not give back %+v (err %v)", RulesToCedar(rules), rule.After, err)
		}
	})
}
