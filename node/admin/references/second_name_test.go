package references

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const sharedURL = "https://shared.example/mcp"

// newSharedServer returns a state in which the given number of upstreams share one URL. Each upstream randomly gets pinned tool
// definitions, a redaction, both or neither.
func newSharedServer(t *testing.T, seed uint64, upstreams int) raftfsm.View {
	state, random := newState(t), rand.New(rand.NewPCG(seed, 0))
	redaction := raftfsm.Redaction{Name: "emails", Classes: []string{"email"}}
	for i := range upstreams {
		u := raftfsm.Upstream{Name: fmt.Sprint("u", i), URL: sharedURL, Pin: random.IntN(2) == 0}
		apply(t, state, &raftfsm.PutUpstream{Upstream: u})
		if random.IntN(2) == 0 {
			redaction.Upstreams = append(redaction.Upstreams, u.Name)
		}
	}
	return apply(t, state, &raftfsm.PutRedaction{Redaction: redaction})
}

func TestOptimizedCheckForDuplicateUpstreamsMatchesTheExhaustiveCheck(t *testing.T) {
	for seed := range uint64(50) {
		view := newSharedServer(t, seed, 12)
		x := newIndex(view)
		for stored := range view.Upstreams() {
			edited := *stored
			edited.URL, edited.Pin = sharedURL, !stored.Pin
			for _, u := range []*raftfsm.Upstream{stored, &edited} {
				got, want := x.lostGuards(u, x.representativesOf(ServerOf(u.URL))), LostGuards(view, u, nil)
				if !reflect.DeepEqual(got, want) {
					t.Fatalf("seed %d: %s with pin %t is %v, want %v", seed, u.Name, u.Pin, got, want)
				}
			}
		}
	}
}

func TestCheckForDuplicateUpstreamsComparesOnlyAFewOfManySimilarUpstreams(t *testing.T) {
	x := newIndex(newSharedServer(t, 1, 400))
	x.secondName(&raftfsm.Upstream{Name: "new", URL: sharedURL})
	if got := len(x.representatives[ServerOf(sharedURL)]); got != 8 {
		t.Errorf("400 upstreams with four sets of guards have %d representatives, want 8", got)
	}
}

func TestDuplicateOfAStoppedUpstreamGetsAWarningAboutTheEmergencyStop(t *testing.T) {
	state := newState(t)
	for _, name := range []string{"a", "b", "stopped"} {
		apply(t, state, &raftfsm.PutUpstream{Upstream: raftfsm.Upstream{Name: name, URL: sharedURL, Pin: true}})
	}
	stop := raftfsm.Revocation{ID: "r", Kind: raftfsm.RevokeUpstream, Subject: "stopped", OriginIndex: state.Applied()}
	view := apply(t, state, &raftfsm.Revoke{Revocation: stop})
	got, _ := newIndex(view).secondName(&raftfsm.Upstream{Name: "new", URL: sharedURL})
	if got.IsNote || !strings.Contains(got.Message, stopName) {
		t.Errorf("got %q (only a note: %t), want a warning about the emergency stop", got.Message, got.IsNote)
	}
}

func TestSealedPathCannotHideASecondNameOfAServer(t *testing.T) {
	view := apply(t, newState(t), &raftfsm.PutUpstream{Upstream: raftfsm.Upstream{Name: "pinned", URL: sharedURL, Pin: true}})
	for address, loses := range map[string]bool{"https://shared.example/{key}": true, "https://other.example/{key}": false} {
		u := &raftfsm.Upstream{Name: "new", URL: address, PathKeys: []string{"key"}}
		if got := LostGuards(view, u, nil); (got != nil) != loses {
			t.Errorf("%s loses %v, want a loss: %t", address, got, loses)
		}
	}
}
