package permissions

import (
	"fmt"
	"slices"
	"testing"

	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestReachAgreesWithExaminingEachCallerAlone(t *testing.T) {
	for seed := range uint64(10) {
		in, _ := inspectCompany(t, seed, 8)
		finder := in.NewReachFinder()
		for g := range in.grantees(true, true) {
			var want list
			for u := range in.View.Upstreams() {
				if in.access(in.subject(g), u, withGuards).IsUsable() {
					want = append(want, u.Name)
				}
			}
			if !slices.Equal(finder.Upstreams(g), want) {
				t.Fatalf("seed %d: %s may use %q, want %q", seed, g, finder.Upstreams(g), want)
			}
		}
	}
}

func TestReachSearchesAnUpstreamsToolsOnceForCallersWithTheSameRules(t *testing.T) {
	var tools list
	for i := range 100 {
		tools = append(tools, fmt.Sprint("get", i))
	}
	rule := raftfsm.PolicyRule{Roles: list{"r"}, Tools: list{"big/put*"}}
	finder := inspect(t, append(upstream("big", tools...), agent("A", "r"), agent("B", "r"), rules("p", rule))...).NewReachFinder()
	finder.Upstreams(wire.Grantee{Agent: "A"})
	if cost := testing.AllocsPerRun(1, func() { finder.Upstreams(wire.Grantee{Agent: "B"}) }); cost >= float64(len(tools)) {
		t.Errorf("the second agent took %v allocations, want fewer than its %d tools", cost, len(tools))
	}
}
