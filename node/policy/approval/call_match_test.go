package approval

import (
	"context"
	"errors"
	"net/http"
	"testing"

	"github.com/sallyport-gateway/sallyport/node/identity"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// An edge (a non-voting node) looks up approval requests at the leader by the hash of a call. If right and wrong hashes got different
// responses, a compromised edge with any caller's token could guess other callers' arguments.
func TestEdgeCannotGuessTheArgumentsOfAnotherCallersApprovalRequest(t *testing.T) {
	otherUser, otherAgent := ann(), ann()
	otherUser.User = &raftfsm.User{ID: "corp#lee"}
	otherAgent.Agent = &raftfsm.Agent{Name: "B"}
	for name, caller := range map[string]identity.Caller{"another user": otherUser, "another agent": otherAgent} {
		withDesk(t, func(t *testing.T, d desk) {
			use := d.approved(`{"pin":1234}`)
			if id, err := d.findMatch(t.Context(), edge(), comparison{IDs: []string{use.ID}, Digest: use.Digest}); id != use.ID || err != nil {
				t.Fatalf("the request's own caller finds %q (err %v), want %q", id, err, use.ID)
			}
			d.cfg.Authenticate = func(context.Context, http.Header, string) (identity.Caller, error) { return caller, nil }
			for guess, digest := range map[string]Digest{"right": use.Digest, "wrong": {1}} {
				id, err := d.findMatch(t.Context(), edge(), comparison{IDs: []string{use.ID}, Digest: digest})
				if id != "" || !errors.Is(err, ErrInvalid) {
					t.Errorf("%s with the %s digest finds %q (err %v), want ErrInvalid", name, guess, id, err)
				}
			}
		})
	}
}
