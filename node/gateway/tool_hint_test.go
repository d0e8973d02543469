package gateway

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const hint = "similar name that you may use: "

// withCustomerTools gives a server three tools with similar names. It answers a call of any other with a JSON-RPC error, or with a failed
// result if the name ends in "z". The policies hide get_customer_ssn.
func withCustomerTools(r *rig, s *server) {
	var tools []string
	for _, name := range []string{"get_customer", "get_customer_ssn", "set_customer"} {
		tools = append(tools, `{"name":"`+name+`","inputSchema":{"type":"object"}}`)
	}
	s.pages = map[string]string{"": `"tools":[` + strings.Join(tools, ",") + `]`}
	s.intercept = func(w http.ResponseWriter, _ *http.Request, m serverMessage) bool {
		switch params := string(m.Params); {
		case m.Method != "tools/call", strings.Contains(params, `"get_customer"`):
			return false
		case strings.Contains(params, `z"`), strings.Contains(params, `"set_customer"`):
			s.reply(w, m, `"isError":true,"content":[{"type":"text","text":"It failed."}]`)
		default:
			w.Header().Set("Content-Type", "application/json")
			fmt.Fprintf(w, `{"jsonrpc":"2.0","id":%s,"error":{"code":-32602,"message":"Unknown tool."}}`, m.ID)
		}
		return true
	}
	// Under an exact name, each mistyped one would fetch the list.
	r.policy("ssn", `forbid (principal, action, resource in Upstream::"u") when { resource.name like "*_ssn" };`)
}

func (c caller) shownName(tool string) string {
	if c.upstream == "" {
		return "u__" + tool
	}
	return tool
}

func TestMistypedToolGetsAHintAmongTheToolsThatTheCallerMaySee(t *testing.T) {
	eachWay(t, func(t *testing.T, s *server, c caller) {
		withCustomerTools(c.rig, s)
		c.ask("tools/list", "").wants("get_customer")
		lists, meant := s.count("tools/list"), hint+c.shownName("get_customer")

		c.call("get_custmer").wants("Unknown tool. Tools with a "+meant, "-32602")
		c.call("get_customerz").wants("It failed.", meant)
		c.call("get_customer_sn").wants(meant, "!_ssn")
		c.call("set_customer").wants("It failed.", "!"+hint)
		c.call("launch_rocket").wants(`"Unknown tool."`)

		c.policy("all", `permit (principal, action, resource == Tool::"u/get_customer");`)
		c.call("set_custmer").wants("is not allowed", meant+`"`)
		c.call("set_customer").wants("is not allowed", meant+`"`)
		if isListedForEachUnknownTool := s.modern && c.session != ""; !isListedForEachUnknownTool && s.count("tools/list") != lists {
			t.Errorf("the hints cost %d lists, want none", s.count("tools/list")-lists)
		}
	})
}

func TestHintsFollowTheAddressAndRevealNoHiddenServer(t *testing.T) {
	withRig(t, func(_ *testing.T, r *rig) {
		withCustomerTools(r, r.upstream("u", &server{modern: true}))
		withCustomerTools(r, r.upstream("hidden", &server{modern: true}))
		c := r.agent("A", "")
		c.ask("tools/list", "").wants("hidden__get_customer")
		r.policy("hidden", `forbid (principal, action, resource in Upstream::"hidden");`)
		for _, name := range []string{"get_customer", "u/get_customer", "uu__get_customer", "hidden__get_customer", "hiden__get_customer"} {
			c.ask("tools/call", `"name":"`+name+`"`).wants(hint + `u__get_customer, u__set_customer"`)
		}

		r.apply(&raftfsm.PutToolset{Toolset: raftfsm.Toolset{Name: "s", Items: []raftfsm.ToolsetItem{{Tool: "u/get_customer", Name: "lookup"}}}})
		inSet := c
		inSet.prepare = func(request *http.Request) { request.SetPathValue("set", "s") }
		for _, name := range []string{"lokup", "u__set_customer"} {
			inSet.ask("tools/call", `"name":"`+name+`"`).wants(hint + `lookup"`)
		}

		searching := c
		searching.prepare = func(request *http.Request) { request.URL.RawQuery = "tools=search" }
		callTool := func(name string) *received {
			return searching.ask("tools/call", `"name":"call_tool","arguments":{"name":"`+name+`"}`)
		}
		callTool("u__get_customer_sn").wants(`"isError":true`, hint+`u__get_customer"`)
		callTool("getcustmer").wants("Candidates: u__get_customer", "!"+hint, "!hidden")
	})
}

func TestHintsUseTheStoredToolsThatAPinApproves(t *testing.T) {
	withRig(t, func(_ *testing.T, r *rig) {
		withCustomerTools(r, r.upstream("u", &server{modern: true}))
		put := func(digest byte) {
			tool := raftfsm.Tool{Name: "get_customer", Digest: make([]byte, 32)}
			tool.Digest[0] = digest
			r.apply(&raftfsm.PutTools{Upstream: "u", Tools: []raftfsm.Tool{tool}})
		}
		r.edit(func(u *raftfsm.Upstream) { u.Pin = true })
		put(1)
		c := r.agent("A", "u")
		c.call("get_custmer").wants(hint + "get_customer")
		put(2)
		c.call("get_custmer").wants("!" + hint)
	})
}

func TestHintsPerCallerAreLimited(t *testing.T) {
	withRig(t, func(_ *testing.T, r *rig) {
		withCustomerTools(r, r.upstream("u", &server{modern: true}))
		c, other := r.agent("A", ""), r.agent("B", "")
		c.ask("tools/list", "").wants("get_customer")
		for range maxHintsPerMinute {
			c.ask("tools/call", `"name":"get_customer"`)
		}
		c.ask("tools/call", `"name":"get_customer"`).wants("there is no", "!"+hint)
		other.ask("tools/call", `"name":"get_customer"`).wants(hint)
	})
}
