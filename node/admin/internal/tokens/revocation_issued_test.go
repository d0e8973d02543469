package tokens

import (
	"fmt"
	"testing"

	"github.com/sallyport-gateway/sallyport/cluster/revocation"
	"github.com/sallyport-gateway/sallyport/node/admin/revoker"
)

func TestCombinedProgressOfSeveralRevocationsIsThatOfTheSlowest(t *testing.T) {
	first := revoker.Ended{Recorded: true, Progress: revocation.Progress{State: revocation.StateCommitted, Confirmed: []string{"a", "b"}}}
	slow := revoker.Ended{Progress: revocation.Progress{State: revocation.StatePending, Missing: []string{"b"}}}
	got := combineProgress(first, map[string]revoker.Ended{"slow": slow})
	if text, want := fmt.Sprintln(got.State, got.Confirmed, got.Missing, got.Recorded), "pending [a] [b] false\n"; text != want {
		t.Errorf("the progress is %q, want %q", text, want)
	}
}
