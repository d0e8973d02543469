package approval

import (
	"context"
	"errors"
	"net/http"
	"testing"

	"github.com/sallyport-gateway/sallyport/node/identity"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// Any node can ask the leader to consume an approval. So the leader must verify the caller and the call itself, and not trust that node.
func TestApprovalCanBeUsedOnlyByItsRequesterForTheApprovedCall(t *testing.T) {
	callAs := func(agent, user string, err error) func(desk, *Use) {
		return func(d desk, _ *Use) {
			d.cfg.Authenticate = func(context.Context, http.Header, string) (identity.Caller, error) {
				return identity.Caller{Agent: &raftfsm.Agent{Name: agent}, User: &raftfsm.User{ID: user}}, err
			}
		}
	}
	for name, test := range map[string]struct {
		change func(desk, *Use)
		want   error
	}{
		"the same caller": {callAs("A", "corp#ann", nil), nil},
		"another agent":   {callAs("B", "corp#ann", nil), ErrNotUsable},
		"another user":    {callAs("A", "corp#kim", nil), ErrNotUsable},
		"a revoked token": {callAs("A", "corp#ann", identity.ErrRevoked), identity.ErrRevoked},
		"another call":    {func(d desk, u *Use) { u.Digest = d.requestFor(`{"other":1}`).Call.Digest(ann()) }, ErrNotUsable},
		"a moved upstream": {func(d desk, _ *Use) {
			d.state.Must(&raftfsm.PutUpstream{Upstream: raftfsm.Upstream{Name: "u", URL: "https://moved.example/mcp", Grant: raftfsm.GrantNone}})
		}, ErrNotUsable},
	} {
		t.Run(name, func(t *testing.T) {
			withDesk(t, func(t *testing.T, d desk) {
				use := d.approved("{}")
				test.change(d, &use)
				if err := d.Use(t.Context(), use); !errors.Is(err, test.want) {
					t.Errorf("got %v, want %v", err, test.want)
				}
			})
		})
	}
}

func TestRevokedCallerCannotRequestAnApproval(t *testing.T) {
	withDesk(t, func(t *testing.T, d desk) {
		d.cfg.Authenticate = func(context.Context, http.Header, string) (identity.Caller, error) {
			return identity.Caller{Agent: &raftfsm.Agent{Name: "A"}}, identity.ErrRevoked
		}
		if _, err := d.ask("{}", "leads"); !errors.Is(err, identity.ErrRevoked) {
			t.Errorf("got %v, want %v", err, identity.ErrRevoked)
		}
	})
}
