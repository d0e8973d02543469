package server

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/node/identity"
	"github.com/sallyport-gateway/sallyport/node/policy/callmark"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestEdgeCannotMarkTheCallsOfOthers(t *testing.T) {
	leader, edge := launchWithEdge(t)
	for name, region := range map[string]string{"american": "us", "european": "eu"} {
		spec := fmt.Sprintf(`{"url":"https://%s.example","regions":[%q]}`, name, region)
		leader.assertAdmin(leader.put("upstreams/"+name, spec), http.StatusCreated, "")
	}
	for _, c := range []struct {
		agent, user, upstream, token string
		window                       time.Duration
		want                         string
	}{
		{"B", "", "american", leader.token, time.Hour, "not that of agent B"},
		{"A", "corp#ann", "american", leader.token, time.Hour, "not that of agent A"},
		{"A", "", "american", "spt_invented", time.Hour, "refused"},
		{"A", "", "european", leader.token, time.Hour, "does not serve"},
		{"A", "", "invented", leader.token, time.Hour, "does not serve"},
		{"A", "", "american", leader.token, time.Millisecond, "invalid"},
		{"A", "", "american", leader.token, time.Hour, `"spanMillis":360000`},
	} {
		token := identity.NewForwardedToken(http.Header{"Authorization": {"Bearer " + c.token}}, "/mcp")
		request, _ := json.Marshal(callmark.Request{
			Caller: callmark.Caller{Agent: c.agent, User: c.user, Token: token},
			Uses:   []callmark.Use{{Item: raftfsm.MarkedItem{Upstream: c.upstream}, Window: c.window, Span: c.window}},
		})
		if _, text := edge.askPeer(leader, http.MethodPost, callmark.PathMark, string(request)); !strings.Contains(text, c.want) {
			t.Errorf("marking a call of %s %s to %s: got %s, want %s", c.agent, c.user, c.upstream, text, c.want)
		}
	}
	if view := leader.cluster.Read(); raftfsm.Count[raftfsm.CallMarks](view) != 1 || len(view.CallMarks("A", "")) != 1 {
		t.Errorf("agent A has the marks %+v, want one, and none for other callers", view.CallMarks("A", ""))
	}
}
