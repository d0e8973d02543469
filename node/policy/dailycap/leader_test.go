package dailycap

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"testing"

	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/internal/testing/statetest"
	"github.com/sallyport-gateway/sallyport/node/identity"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestCallIsEncodedAsNodesOfEarlierReleasesExpect(t *testing.T) {
	call := Call{Audience: "/mcp", Tool: "t", ForwardedCall: identity.ForwardedCall{
		Upstream: "u", Toolset: "s", Header: http.Header{"A": {"b"}}, Era: "e", RemoteAddr: "192.0.2.7:1", Admin: true,
	}}
	const want = `{"upstream":"u","toolset":"s","header":{"A":["b"]},"era":"e","remoteAddr":"192.0.2.7:1","admin":true,` +
		`"audience":"/mcp","tool":"t"}`
	if got, err := json.Marshal(call); string(got) != want {
		t.Errorf("the call is encoded as %s (err %v), want %s", got, err, want)
	}
}

func TestEdgeReservesASharedCapOnlyInItsRegionAndWithItsClientsAddress(t *testing.T) {
	const address = "192.0.2.7:1"
	for _, c := range []struct {
		kind                  raftfsm.CapKind
		name, region, address string
		want                  error
	}{
		{raftfsm.CapUpstream, "u", "eu", address, nil},
		{raftfsm.CapUpstream, "u", "eu", "198.51.100.7:1", cluster.ErrRefused},
		{raftfsm.CapUpstream, "u", "us", address, cluster.ErrRefused},
		{raftfsm.CapAgent, "A", "us", address, nil},
	} {
		state := statetest.New(t, "https://gateway.example") // n1 is in the region eu
		u := raftfsm.Upstream{Name: "u", URL: "https://u.example", Grant: raftfsm.GrantNone, Regions: []string{c.region}}
		state.Must(&raftfsm.PutUpstream{Upstream: u})
		leader := Leader{
			Store:  state,
			MayUse: func(_ identity.Caller, _ *raftfsm.Upstream, call *Call) bool { return call.RemoteAddr == address },
			Authenticate: func(context.Context, http.Header, string) (identity.Caller, error) {
				return identity.Caller{Agent: &raftfsm.Agent{Name: "A"}}, nil
			},
		}
		r := Request{Call: callOf("A"), Want: Want{Kind: c.kind, Name: c.name, ID: 1}}
		r.Call.RemoteAddr = c.address
		if _, err := leader.Reserve(t.Context(), cluster.Peer{ID: "n1", Role: "edge"}, r); !errors.Is(err, c.want) {
			t.Errorf("the cap of %s, for a call from %s to an upstream in %s: got %v, want %v", c.name, c.address, c.region, err, c.want)
		}
	}
}
