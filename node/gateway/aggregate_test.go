package gateway

import (
	"fmt"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestAggregateListCountsAsOneCallForRateLimits(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		for i := range 9 {
			r.upstream(fmt.Sprint("u", i), &server{modern: true})
		}
		c := r.agent("A", "")
		r.apply(&raftfsm.PutAgent{Agent: raftfsm.Agent{Name: "A", Roles: []string{"r"}, Limits: raftfsm.Limits{PerMinute: 2, AtOnce: 1}}})
		c.ask("tools/list", "").wants("u8__t", "!unavailable")
		c.ask("tools/list", "").wants("u8__t", "!unavailable")
		c.ask("tools/list", "").wants(`"code":1005`)
	})
}

// On their last page, some servers send an empty nextCursor or repeat the previous one, instead of omitting it.
func TestEmptyOrRepeatedPaginationCursorsDoNotDuplicateTools(t *testing.T) {
	page := func(tool, next string) string {
		return fmt.Sprintf(`"tools":[{"name":%q,"inputSchema":{"type":"object"}}],"nextCursor":%q`, tool, next)
	}
	for name, pages := range map[string]map[string]string{
		"one page":                       {"": page("a", "")},
		"a cursor that does not advance": {"": page("a", "2"), "2": page("b", "2")},
		"two pages":                      {"": page("a", "2"), "2": page("b", "")},
	} {
		withRig(t, func(t *testing.T, r *rig) {
			r.upstream("u", &server{modern: true, pages: pages})
			if got := r.agent("A", "").ask("tools/list", "").read(); strings.Count(got, "u__") != len(pages) {
				t.Errorf("%s: received %s, want each tool once", name, got)
			}
		})
	}
}

func TestToolSearchNeitherShowsNorRunsToolsReservedForMCPApps(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		const tools = `"tools":[{"name":"show_order","inputSchema":{"type":"object"}},` +
			`{"name":"pay_order","inputSchema":{"type":"object"},"_meta":{"ui":{"visibility":["app"]}}}]`
		r.upstream("u", &server{modern: true, pages: map[string]string{"": tools}})
		// Allow only one request at a time, to show that looking up a tool's visibility does not need a second slot beside the call.
		r.edit(func(u *raftfsm.Upstream) { u.Limits.AtOnce = 1 })
		c := r.agent("A", "")
		r.apply(&raftfsm.PutAgent{Agent: raftfsm.Agent{Name: "A", Roles: []string{"r"}, SearchTools: true}})
		c.ask("tools/call", `"name":"call_tool","arguments":{"name":"u__pay_order"}`).wants("reserved for its view")
		c.ask("tools/call", `"name":"find_tools","arguments":{"query":"order"}`).wants("u__show_order", "!pay_order")
		c.ask("tools/call", `"name":"call_tool","arguments":{"name":"u__show_order"}`).wants("session ")
		c.ask("tools/call", `"name":"call_tool","arguments":{"name":"u__unlisted"}`).wants("there is no tool u__unlisted")
		c.call("pay_order").wants("session ")
	})
}

func TestGatewayAnnouncesOnlyTheUpstreamCapabilitiesThatItSupports(t *testing.T) {
	eachWay(t, func(_ *testing.T, _ *server, c caller) {
		if c.session == "" {
			c.ask("server/discover", "").wants(`"tools"`, "!events")
			return
		}
		c.ask("initialize", `"protocolVersion":"2025-11-25","capabilities":{}`).wants(`"tools"`, "!events")
	})
}
