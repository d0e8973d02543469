package operations

import (
	"reflect"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/internal/health"
	"github.com/sallyport-gateway/sallyport/node/telemetry/activity"
	"github.com/sallyport-gateway/sallyport/node/telemetry/chat/events"
)

func TestSurveyTellsSilentNodesFromThoseThatAnswer(t *testing.T) {
	got := surveyOf([]wire.Member{{ID: "a"}, {ID: "b"}, {ID: "c", Health: "dead"}}, map[string]*activity.Report{
		"a": {Conditions: []health.Condition{{Kind: health.Disk, State: health.Failing}}},
	})
	want := events.Survey{
		"a": {States: map[string]health.State{"node/a": health.OK, "disk": health.Failing}},
		"b": {States: map[string]health.State{"node/b": health.Warning}, IsSilent: true},
		"c": {States: map[string]health.State{"node/c": health.Failing}, IsSilent: true},
	}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("surveyOf = %v, want %v", got, want)
	}
}

func TestSurveyTakesNeitherAListNorAFirstProbeForARecovery(t *testing.T) {
	now := time.Now()
	for evidence, want := range map[health.Evidence]health.State{
		{Listed: now}:                 health.Unknown,
		{Probed: now}:                 health.Unknown,
		{Answered: now}:               health.OK,
		{Probed: now, Recovered: now}: health.OK,
	} {
		survey := surveyOf([]wire.Member{{ID: "a"}}, map[string]*activity.Report{"a": {
			Conditions: []health.Condition{{Kind: health.Upstream, Subject: "crm", State: health.OK}},
			Evidence:   map[string]health.Evidence{"crm": evidence},
		}})
		if got := survey["a"].States["upstream/crm"]; got != want {
			t.Errorf("with %+v, the state is %s, want %s", evidence, got, want)
		}
	}
}
