package policy

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/api/policytext"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func engineWithRules(t *testing.T, rules ...raftfsm.PolicyRule) *Engine {
	s := newStore(t, nil)
	s.apply(&raftfsm.PutPolicy{Policy: raftfsm.Policy{Name: "p", Rules: rules, Cedar: RulesToCedar(rules)}})
	return New(s)
}

// One engine gets rules with expiry dates. A second engine gets only their Cedar translation, in which each expiry is a condition on the
// time. Both must decide alike while the clock jumps forwards and backwards.
func TestExpiringRulesBehaveLikeTheirCedarTranslation(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 0))
	pick := func(choices ...string) string { return choices[random.IntN(len(choices))] }
	for range 100 {
		rules := make([]raftfsm.PolicyRule, 3)
		for i := range rules {
			rules[i] = raftfsm.PolicyRule{
				Roles: []string{pick("finance", "sales")}, Tools: []string{"accounting/" + pick("a", "b", "*")},
				Until: pick("", "2030-01-01", "2030-01-02", "2030-01-03T14:00:00+02:00"),
			}
			if random.IntN(4) == 0 {
				rules[i].Approval = &raftfsm.PolicyApproval{By: "leads"}
			}
		}
		text := RulesToCedar(rules)
		engine, model := engineWithRules(t, rules...), New(newStore(t, map[string]string{"p": text}))
		for range 30 {
			r := finance(`{}`)
			r.AgentIndex, r.Item = 1, pick("a", "b")
			r.Time = time.Date(2030, 1, 1, 12*random.IntN(7), 0, -random.IntN(2), 0, time.UTC)
			if got, want := engine.Check(r).Summary(), model.Check(r).Summary(); got != want {
				t.Fatalf("%s at %s is %s, want %s under\n%s", r.Item, r.Time, got, want, text)
			}
			got := [...]bool{engine.MayList(r), engine.MayUse(r), engine.MayUseSoon(r)}
			if want := [...]bool{model.MayList(r), model.MayUse(r), model.MayUseSoon(r)}; got != want {
				t.Fatalf("MayList, MayUse and MayUseSoon of %s at %s are %v, want %v under\n%s", r.Item, r.Time, got, want, text)
			}
		}
	}
}

func TestCacheKeyOfAToolListChangesWhenAPolicyRuleExpires(t *testing.T) {
	engine := engineWithRules(t, raftfsm.PolicyRule{Roles: []string{"finance"}, Tools: []string{"accounting/*"}, Until: "2030-01-01"})
	classAt := func(hour int) string {
		r := finance(`{}`)
		r.AgentIndex, r.Time = 1, time.Date(2030, 1, 1, hour, 0, 0, 0, time.UTC)
		class, ok := engine.ListClass(r)
		if !ok {
			t.Errorf("the list at hour %d has no class, so every caller would build their own", hour)
		}
		return class
	}
	if early, late, after := classAt(0), classAt(23), classAt(24); early != late || late == after {
		t.Errorf("the classes are %q, %q and %q, want only the last to differ", early, late, after)
	}
}

func TestAccessReviewsShowARulesExpiryAndOmitExpiredRules(t *testing.T) {
	engine := engineWithRules(t, raftfsm.PolicyRule{Roles: []string{"finance"}, Tools: []string{"accounting/*"}, Until: "2030-01-01"})
	version, _ := engine.Current()
	r := finance(`{}`)
	r.Time = time.Date(2030, 1, 1, 23, 0, 0, 0, time.UTC)
	before := version.Survey(r).Outlook(r.Action, r.Upstream, r.Item)
	if before.Verdict != policytext.Conditional || before.Clauses[0].Terms() != "until 2030-01-02T00:00:00Z" {
		t.Errorf("before the end, the outlook is %+v, want the end as its condition", before)
	}
	r.Time = r.Time.Add(time.Hour)
	after, permits := version.Survey(r).Outlook(r.Action, r.Upstream, r.Item), version.PermitsOn(r.Upstream, r.Time)
	if after.Verdict != policytext.Denied || len(permits) > 0 {
		t.Errorf("after the end, the outlook is %+v with the permits %v, want no access", after, permits)
	}
}
