package server

import (
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/sallyport-gateway/sallyport/internal/health"
)

// The test is not parallel, because its large messages would keep the voters of other tests from sending heartbeats.
func TestOversizedToolListIsAHealthProblemUntilItCanBeReadInFull_Long(t *testing.T) {
	f := launch(t)
	rt := f.protocols()["HTTP/2.0"]
	for name, toolsInPage := range map[string]int64{"paged": 100, "single": 900} {
		var isRepaired atomic.Bool
		var lastID atomic.Int64
		description := strings.Repeat("x", 20e3)
		f.upstream(name, newScriptedUpstream(t, onlyModernEra, func(w http.ResponseWriter, s *upstreamRequest) {
			if isRepaired.Load() {
				reply(w, s, `{"resultType":"complete","tools":[{"name":"t","inputSchema":{"type":"object"}}]}`)
				return
			}
			var tools []string
			for range toolsInPage {
				tools = append(tools, fmt.Sprintf(`{"name":"t%d","description":%q,"inputSchema":{"type":"object"}}`, lastID.Add(1), description))
			}
			reply(w, s, fmt.Sprintf(`{"resultType":"complete","nextCursor":"%d","tools":[%s]}`, lastID.Load(), strings.Join(tools, ",")))
		}).URL)
		condition := "capacity/list/" + name
		list := func() { f.do(rt, toAggregateEndpoint(f.message("", "1", "tools/list", ""))) }
		f.waitFor("the warning "+condition, func() bool {
			list()
			return f.condition(condition).State == health.Warning
		})
		c := f.condition(condition)
		assertThat(t, "the limit and a remedy", strings.Contains(c.Message, "tools/list with more than 16 MiB") && c.Remedy != "", c)

		isRepaired.Store(true)
		f.waitFor("the end of "+condition, func() bool {
			list()
			return !f.condition(condition).NeedsAttention()
		})
	}
}
