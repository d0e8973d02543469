package credential

import (
	"errors"
	"testing"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestTokenWithoutAUserNeedsAnOperator(t *testing.T) {
	_, err := idFor(&raftfsm.Upstream{Name: "calendar", Grant: raftfsm.GrantAuthorizationCode}, "")
	if !errors.Is(err, ErrNoCredential) || !errors.Is(err, ErrNeedsOperator) {
		t.Errorf("got the error %v, want one that matches ErrNoCredential and ErrNeedsOperator", err)
	}
}
