package permissions

import (
	"fmt"
	"reflect"
	"slices"
	"testing"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestRuleReportListsThePolicyRulesThatCoverAnUpstream(t *testing.T) {
	trial := rules("trial", raftfsm.PolicyRule{Agents: list{"C"}, Tools: list{"crm/*"}})
	trial.(*raftfsm.PutPolicy).Policy.Shadow = true
	in := inspect(t, trial,
		&raftfsm.PutRole{Role: raftfsm.Role{Name: "desk", Agents: list{"B", "C"}, Groups: list{"i#desk"}, Users: list{"i#u"}}},
		rules("p",
			raftfsm.PolicyRule{Groups: list{"i#old"}, Tools: list{"crm/*"}, Until: "2001-01-01"},
			raftfsm.PolicyRule{Roles: list{"desk"}, Groups: list{"i#a b"}, Tools: list{"crm/get", "hr/pay"}, Until: "2002-01-01"},
			raftfsm.PolicyRule{Agents: list{"C"}, Tools: list{"*/put"}},
			raftfsm.PolicyRule{Agents: list{"A"}, Tools: list{"hr/*"}}),
		cedar("text", `permit (principal is User, action, resource); forbid (principal, action, resource in Upstream::"hr");
			forbid (principal == Agent::"B", action, resource) when { resource.upstream == "crm" };`))
	u, _ := in.View.Upstream("crm")
	found := in.RulesAt(u, false)
	var got list
	for _, r := range found.Items {
		got = append(got, fmt.Sprintf("%s %s %v cedar=%t wild=%t ended=%t", r.Effect, r.Holder, r.Tools, r.Cedar != "", r.ByWildcard, r.HasEnded))
	}
	want := list{
		"forbid agent B [] cedar=true wild=false ended=false",
		"permit every user [] cedar=true wild=false ended=false",
		"permit group i#a b [get] cedar=false wild=false ended=false",
		"permit role desk [get] cedar=false wild=false ended=false",
		"permit agent C [put] cedar=false wild=true ended=false",
		"permit group i#old [*] cedar=false wild=false ended=true",
	}
	if !slices.Equal(got, want) {
		t.Errorf("got the rules\n%q, want\n%q", got, want)
	}
	if got, want := fmt.Sprint(found.Roles), "map[desk:{[i#desk] [A B C] 1}]"; got != want {
		t.Errorf("got the roles %s, want %s", got, want)
	}
}

func TestRemovingARuleDoesNotAffectOtherCallersUpstreamsOrRules(t *testing.T) {
	shared := manifest.Rule{Groups: list{"i#a", "i#b"}, Tools: list{"crm/get", "hr/pay"}, Until: "2030-01-01"}
	wide := manifest.Rule{Groups: list{"i#a"}, Tools: list{"*/put"}}
	all := []manifest.Rule{wide, shared}
	want := []manifest.Rule{
		wide,
		{Groups: list{"i#b"}, Tools: shared.Tools, Until: shared.Until},
		{Groups: list{"i#a"}, Tools: list{"hr/pay"}, Until: shared.Until},
	}
	in := inspect(t, rules("p", (&manifest.Policy{Spec: manifest.PolicySpec{Allow: all}}).Record().Rules...))
	remove := func(digest string, h wire.Holder) (Plan, error) {
		return in.Remove(wire.Withdrawal{Upstream: "crm", Policy: "p", Rule: digest}, Party{Holder: h})
	}
	group := wire.Holder{Group: "i#a"}
	if got, err := remove(digestOf(shared), group); err != nil || !reflect.DeepEqual(got.Put[0].Spec.Allow, want) {
		t.Errorf("Remove = %+v, %v, want the rules %+v", got, err, want)
	}
	for digest, h := range map[string]wire.Holder{
		digestOf(wide): group, "outdated": group,
		digestOf(shared): {Grantee: wire.Grantee{User: "i#a"}},
	} {
		if got, err := remove(digest, h); err == nil {
			t.Errorf("Remove(%s, %s) = %+v, want a refusal", digest, h, got)
		}
	}
}
