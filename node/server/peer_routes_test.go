package server

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/cluster/rpc"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// routesBetweenNodes lists every node-to-node route: which nodes may call it, its largest request in KiB, and its rate limit for each
// edge. Before you open a route to edges, check what docs/review/security.md promises about a compromised edge.
const routesBetweenNodes = `
POST /approvals/decide             voters        64
POST /approvals/withdraw           voters        64
POST /audit/excerpt                voters         1
POST /audit/read                   voters        64
POST /audit/segments               voters         1
POST /audit/usage                  voters        64
POST /backup/done                  voters         1
POST /backup/key                   voters        64
POST /callers/latest               voters        64
POST /clients/declined             voters         4
POST /drain                        voters         1
POST /join                         voters       128
POST /probe                        voters         1
POST /revocations/heard            voters         1
POST /stopped                      voters         1
POST /upstreams/metadata           voters       256
POST /upstreams/preview            voters       256
POST /upstreams/tools              voters       256
/mcp                               members     8192  unlimited
/mcp/sets/{set}                    members     8192  unlimited
/mcp/sets/{set}/{$}                members     8192  unlimited
/mcp/{$}                           members     8192  unlimited
/mcp/{upstream}                    members     8192  unlimited
/mcp/{upstream}/{$}                members     8192  unlimited
/pages/                            members    32768  unlimited
/v1/                               members    32768  unlimited
GET /log/snapshot                  members        0  0.1/s, burst 10
GET /v1/access/matrix              members        0  unlimited
GET /v1/audit                      members        0  unlimited
GET /v1/reach                      members        0  unlimited
GET /v1/revocations/{id}/progress  members        0  unlimited
GET /v1/usage                      members        0  unlimited
GET /v1/usage/export               members        0  unlimited
POST /acme/order                   members       16  1/s, burst 20
POST /activity                     members        1  50/s, burst 200
POST /approvals/compare            members     4096  unlimited
POST /approvals/report             members        4  200/s, burst 1000
POST /approvals/request            members     4096  50/s, burst 500
POST /approvals/use                members     4096  200/s, burst 1000
POST /assertions/issue             members      512  2000/s, burst 10000
POST /audit/handover               members        1  2/s, burst 20
POST /audit/head                   members        1  2/s, burst 20
POST /callers/active               members      256  1000/s, burst 5000
POST /calls/cancel                 members        1  unlimited
POST /calls/mark                   members      256  2000/s, burst 10000
POST /calls/running                members        1  unlimited
POST /calls/stopping               members        1  1/s, burst 10
POST /calls/waiting                members        1  unlimited
POST /caps/reserve                 members      256  500/s, burst 2000
POST /certificate                  members       64  0.1/s, burst 20
POST /clients/departed             members        1  unlimited
POST /clients/elicitation          members        4  unlimited
POST /console/submission           members       16  200/s, burst 1000
POST /credentials/deliver          members     1024  5/s, burst 200
POST /credentials/exchange         members      512  200/s, burst 2000
POST /credentials/obtain           members        8  500/s, burst 20000
POST /history/lacks                members        1  20/s, burst 50
POST /history/point                members        1  20/s, burst 50
POST /index                        members       64  unlimited
POST /leave                        members        1  1/s, burst 20
POST /level                        members        1  1/s, burst 20
POST /log/tail                     members        1  100/s, burst 200
POST /peers                        members        1  10/s, burst 50
POST /present                      members        1  unlimited
POST /revocations/push             members       32  unlimited
POST /revocations/submit           members       32  unlimited
POST /sessions/write               members     1024  2000/s, burst 10000
POST /tokens/used                  members      256  1/s, burst 20
POST /tools/seen                   members     4096  2/s, burst 500
POST /v1/restore                   members 16777216  unlimited
POST /join                         anyone        64  unlimited
POST /role                         anyone        64  unlimited
POST /stopped                      anyone         1  unlimited
`

// Every node-to-node route must have the permissions and limits that routesBetweenNodes lists.
func TestRoutesBetweenNodes(t *testing.T) {
	t.Parallel()
	leader := launch(t)
	edge := leader.join("e", raftfsm.RoleEdge, "us")
	routes := leader.cluster.Routes()
	slices.SortFunc(routes, func(a, b rpc.Route) int {
		return cmp.Or(cmp.Compare(b.Callers, a.Callers), cmp.Compare(a.Pattern, b.Pattern))
	})
	listed := "\n"
	for _, route := range routes {
		listed += fmt.Sprintf("%-34s %-7s %8d", route.Pattern, route.Callers, route.MaxBytes>>10)
		if route.Callers != rpc.Voters {
			listed += fmt.Sprintf("  %s\n", route.EdgeRate)
			continue
		}
		listed += "\n"
		method, path, _ := strings.Cut(route.Pattern, " ")
		if status, text := edge.askPeer(leader, method, path, "{}"); !strings.Contains(text, "only voters may send") {
			t.Errorf("an edge's request %s got %d %q, want a refusal", route.Pattern, status, text)
		}
	}
	if listed != routesBetweenNodes {
		t.Errorf("the routes between nodes differ from routesBetweenNodes. They are:%s", listed)
	}
}
