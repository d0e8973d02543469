package gateway

import (
	"crypto/sha256"
	"net/http"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// oddTool is a tool definition that the gateway has to repair for older clients. It is canonical JSON, so its SHA-256 equals the digest
// that the gateway computes.
const oddTool = `{"inputSchema":{"properties":{"a":true},"type":"object"},"name":"odd","outputSchema":{"type":"array"},"title":null}`

func TestToolPinningComparesTheOriginalDefinitionNotTheRepairedOne(t *testing.T) {
	eachWay(t, func(_ *testing.T, s *server, c caller) {
		s.pages = map[string]string{"": `"tools":[null,` + oddTool + `]`}
		digest := sha256.Sum256([]byte(oddTool))
		c.edit(func(u *raftfsm.Upstream) { u.Pin = true })
		c.apply(&raftfsm.PutTools{Upstream: "u", Tools: []raftfsm.Tool{{Name: "odd", Digest: digest[:]}}})
		if c.session == "" {
			c.ask("tools/list", "").wants(`"a":true`, `"array"`, "!null")
		} else {
			c.initialize().ask("tools/list", "").wants(`"a":{}`, "!outputSchema", "!null")
		}
	})
}

func TestRedactionLeavesNoDanglingRefInOutputSchemasForOlderClients(t *testing.T) {
	withRig(t, func(_ *testing.T, r *rig) {
		const properties = `{"email":{"items":{}},"other":{"$ref":"#/properties/email/items"}}`
		r.upstream("u", cacheableList(2, `,"outputSchema":{"type":"object","properties":`+properties+`}`))
		r.apply(redactEmail("B"))
		r.agent("B", "").initialize().ask("tools/list", "").wants("u__t0", "!$ref")
		r.agent("A", "").initialize().ask("tools/list", "").wants(properties)
	})
}

func TestInvalidToolDefinitionsAreNotRepairedAgainForEachRequest(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		const tools = 2000
		r.upstream("u", cacheableList(tools, `,"_meta":[]`+emailOutput))
		c := r.agent("A", "").initialize()
		if got := testing.AllocsPerRun(3, func() { c.ask("tools/list", "").wants(`t1999"`, "![]") }); got >= tools {
			t.Errorf("a cached list of %d repaired tools takes %.0f allocations, want none for each tool", tools, got)
		}
	})
}

func TestInvalidToolDefinitionIsReportedAsAHealthProblemUntilItIsFixed(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		pages := map[string]string{"": `"tools":[{"name":"bad"}],"nextCursor":"2"`, "2": `"tools":[` + oddTool + `]`}
		r.upstream("u", &server{modern: true, pages: pages})
		r.upstream("other", cacheableList(1, `,"title":null`))
		r.agent("A", "").ask("tools/list", "").wants("u__odd", "other__t0", `"u__bad":"its inputSchema is missing"`)
		got := r.gateway.Conditions()
		if len(got) != 1 || got[0].Name() != "list/u:tools" || !strings.HasSuffix(got[0].Message, `"bad" (its inputSchema is missing)`) {
			t.Errorf("the conditions are %+v, want one about the tool bad of u", got)
		}
		pages[""] = pages["2"]
		if _, err := r.gateway.ListTools(t.Context(), "u", "admin"); err != nil {
			t.Fatal(err)
		}
		if got := r.gateway.Conditions(); len(got) > 0 {
			t.Errorf("after the correction the conditions are %+v, want none", got)
		}
	})
}

func replyToCalls(s *server, members string) {
	s.intercept = onCall(func(w http.ResponseWriter, _ *http.Request, m serverMessage) { s.reply(w, m, members) })
}

func TestLegacyClientsGetStructuredContentAsAnObject(t *testing.T) {
	// This text makes a result large enough for the gateway's fast path, which parses only the outer structure of a message.
	long := strings.Repeat("1,", 2000) + "1"
	result := func(text, value string) string {
		return `"content":[{"type":"text","text":"` + text + `"}],"structuredContent":` + value
	}
	for sent, want := range map[string]string{
		result("a", `["a"]`):                              result("a", `{"result":["a"]}`),
		result(long, `"x`+long+`"`):                       result(long, `{"result":"x`+long+`"}`),
		result(long, `{"a": [`+long+`]}`):                 result(long, `{"a": [`+long+`]}`),
		`"content":[],"structuredContent":false`:          result("false", `{"result":false}`),
		`"content":[],"structuredContent":[` + long + `]`: result("["+long+"]", `{"result":[`+long+`]}`),
		`"content":[],"structuredContent":null`:           `{"content":[]}`,
	} {
		for _, endpoint := range []string{"u", ""} {
			withRig(t, func(_ *testing.T, r *rig) {
				replyToCalls(r.upstream("u", &server{modern: true}), sent)
				r.agent("A", endpoint).initialize().call("t").wants(want)
				r.agent("B", endpoint).call("t").wants(sent)
			})
		}
	}
}

func TestArrayResultIsRedactedBeforeItIsWrappedInAnObjectForLegacyClients(t *testing.T) {
	for _, padding := range []int{0, 4000} {
		withRig(t, func(_ *testing.T, r *rig) {
			sent := `"content":[],"structuredContent":[{"email":"ada@example.com","note":"` + strings.Repeat("x", padding) + `"}]`
			replyToCalls(r.upstream("u", &server{modern: true}), sent)
			rule := redactEmail()
			rule.Redaction.Fields = []string{"$[0].email"}
			r.apply(rule)
			r.agent("A", "").initialize().call("t").wants(`{"result":[{"email":`, `"text":"[{`, "!ada@")
		})
	}
}
