package operations

import (
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestDoctorWarnsOfAShortTokenLifetime(t *testing.T) {
	for lifetime, want := range map[time.Duration]int{0: 0, time.Minute: 1, 5 * time.Minute: 1, 6 * time.Minute: 0} {
		s := newState(t, raftfsm.Level)
		s.Must(&raftfsm.PutSettings{Settings: raftfsm.Settings{Name: "default", AccessTokenMillis: lifetime.Milliseconds()}})
		if got := countByKind(findRisks(t.Context(), s.Read(), nil, nil, nil, nil))["lifetime"]; got != want {
			t.Errorf("a lifetime of %v has %d risks, want %d", lifetime, got, want)
		}
	}
}
