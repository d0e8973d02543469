package credential

import (
	"testing"

	"github.com/sallyport-gateway/sallyport/internal/testing/statetest"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestOnlyAnUpstreamsRegionsKeepANodeFromItsCredentials(t *testing.T) {
	state := statetest.New(t, "https://gateway.example") // n1 is a voter in the region eu
	for name, regions := range map[string][]string{"global": nil, "european": {"eu"}, "american": {"us"}} {
		u := raftfsm.Upstream{Name: name, URL: "https://u.example", Grant: raftfsm.GrantNone, Regions: regions}
		state.Must(&raftfsm.PutUpstream{Upstream: u})
	}
	for _, c := range []struct {
		node, upstream string
		want           bool
	}{
		{"n1", "european", true},
		{"n1", "american", false},
		{"n1", "unknown", true},
		{"unknown", "global", true},
		{"unknown", "european", false},
	} {
		if got := mayUse(state.Read(), c.node, raftfsm.CredentialID(c.upstream, raftfsm.SubjectGateway)); got != c.want {
			t.Errorf("node %s may use the credential of upstream %s: got %v, want %v", c.node, c.upstream, got, c.want)
		}
	}
}
