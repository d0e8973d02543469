package access

import (
	"errors"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

type fixedHolder struct{ err error }

func (h *fixedHolder) CheckAccess(time.Duration) (time.Time, error) { return time.Time{}, h.err }

// A revocation can cancel a parent request before the access of its subrequest is checked again. The subrequest's error must still be the
// revocation, so that its audit record gives the real cause.
func TestSubrequestReportsTheRevocationThatCancelledItsParentRequest(t *testing.T) {
	state, err := raftfsm.New()
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []error{nil, errors.New("revoked")} {
		monitor, holder := NewMonitor(state, nil), &fixedHolder{}
		parent := monitor.Guard(t.Context(), holder, Terms{})
		child := monitor.Guard(parent.Context(), holder, Terms{})
		holder.err = want
		parent.Close()
		if got := child.Err(); got != want {
			t.Errorf("after its parent has ended, the guard reports %v, want %v", got, want)
		}
	}
}
