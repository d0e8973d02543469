package operations

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/internal/health"
	"github.com/sallyport-gateway/sallyport/node/telemetry/activity"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestUnresponsiveNodesAreNotReportedAsHealthy(t *testing.T) {
	failing := func(message string, since int64) *activity.Report {
		return &activity.Report{Conditions: []health.Condition{
			{Kind: health.Upstream, Subject: "crm", State: health.Failing, Message: message, Since: time.Unix(since, 0)},
		}}
	}
	members := []wire.Member{{ID: "a"}, {ID: "b"}, {ID: "old"}, {ID: "slow", Health: "alive"}, {ID: "down", Health: "dead"}}
	var got []string
	merged := mergeConditions(members, map[string]*activity.Report{"a": failing("later", 2), "b": failing("first", 1), "old": {}})
	for _, c := range merged {
		got = append(got, fmt.Sprint(c.Name(), " ", c.State, c.Nodes))
	}
	const want = "node/down failing[down], upstream/crm failing[a b], node/slow warning[slow], node/old unknown[old]"
	if text := strings.Join(got, ", "); text != want || merged[1].Message != "first" {
		t.Errorf("got %s with the message %q, want %s with the older one", text, merged[1].Message, want)
	}
}

func TestFindRisksReportsDiskPolicyAndProviderRisks(t *testing.T) {
	s := newState(t, raftfsm.Level)
	members := []wire.Member{{ID: "a", Voter: true}, {ID: "b", Voter: true}, {ID: "e"}}
	if got := findRisks(t.Context(), s.Read(), nil, members[1:], nil, nil); len(got) > 0 {
		t.Errorf("got %v for a new cluster, want no risk", got)
	}
	s.Must(&raftfsm.PutIdentityProvider{Provider: raftfsm.IdentityProvider{
		Name: "corp", Issuer: "https://idp.example", ClientID: "c", Scopes: []string{"profile"},
	}})
	s.Must(&raftfsm.PutPolicy{Policy: raftfsm.Policy{Name: "p", Cedar: `forbid (principal, action, resource in Upstream::"typo");`}})
	var got []string
	for _, r := range findRisks(t.Context(), s.Read(), nil, members, map[string]*activity.Report{
		"a": {Forecast: &activity.Forecast{Days: 12}}, "b": {Forecast: &activity.Forecast{Days: diskHorizon + 1}},
	}, nil) {
		got = append(got, r.Kind+" "+r.Subject)
	}
	if text, want := strings.Join(got, ", "), "disk node/a, guard policy/p, leavers identityprovider/corp, voters "; text != want {
		t.Errorf("got the risks %q, want %q", text, want)
	}
}
