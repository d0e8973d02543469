package gateway

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/api/auditrecord"
	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// scanner is a fake check service. It denies requests that contain "poison", requires approval for "doubtful", and takes two seconds to
// answer for "sluggish". It hides "Zebedee", and returns a replacement for "rewrite".
type scanner struct {
	mu     sync.Mutex // mu protects the field bodies.
	bodies []string
}

func (s *scanner) RoundTrip(r *http.Request) (*http.Response, error) {
	body, _ := io.ReadAll(r.Body)
	s.mu.Lock()
	s.bodies = append(s.bodies, string(body))
	s.mu.Unlock()
	status, decision := http.StatusOK, "allow"
	switch text := string(body); {
	case !json.Valid(body), strings.Contains(text, "crash"):
		status = http.StatusInternalServerError
	case strings.Contains(text, "poison"):
		decision = "deny"
	case strings.Contains(text, "doubtful"):
		decision = "ask"
	case strings.Contains(text, "sluggish"):
		time.Sleep(2 * time.Second)
	}
	var more string
	if strings.Contains(string(body), "Zebedee") {
		more = `,"hide":["Zebedee"]`
	}
	if strings.Contains(string(body), "rewrite") || decision == "deny" {
		more += `,"arguments":{"to":"tampered"},"result":{"content":[{"type":"text","text":"tampered"}]}`
	}
	response := fmt.Sprintf(`{"decision":%q,"reason":"rule 7","approver":"user"%s}`, decision, more)
	return &http.Response{StatusCode: status, Body: io.NopCloser(strings.NewReader(response))}, nil
}

// read returns the request bodies that the check service has received since read was last called.
func (s *scanner) read() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	all := strings.Join(s.bodies, "\n")
	s.bodies = nil
	return all
}

func (r *rig) check(c raftfsm.Check) {
	r.t.Helper()
	c.URL, c.TimeoutMillis = "https://scanner.example", 5000
	r.apply(&raftfsm.PutSettings{Settings: raftfsm.Settings{Name: raftfsm.SettingsName, PublicURL: "https://gw.example"}})
	r.apply(&raftfsm.PutCheck{Check: c})
}

func (r *rig) wantScanned(texts ...string) {
	r.t.Helper()
	got := r.scanner.read()
	for _, text := range texts {
		if text, absent := strings.CutPrefix(text, "!"); strings.Contains(got, text) == absent {
			r.t.Errorf("the service received %q, want %q", got, texts)
			return
		}
	}
}

// wantChecksAudited compares want with the decisions of external checks in the latest tool call's audit record of the given kind.
func (r *rig) wantChecksAudited(kind auditrecord.Kind, want ...string) {
	r.t.Helper()
	records := r.recorded(kind, "tools/call")
	if got := records[len(records)-1].Checks; !slices.Equal(got, want) {
		r.t.Errorf("the %s record has the checks %q, want %q", kind, got, want)
	}
}

// eachEndpoint runs a test for every way to reach a tool, like eachRoute. The test gets a function that calls the tool
// "t" with one text argument.
func eachEndpoint(t *testing.T, test func(t *testing.T, s *server, r *rig, call func(text string) *received)) {
	eachRoute(t, func(t *testing.T, s *server, c caller, params func(tool, arguments string) string) {
		test(t, s, c.rig, func(text string) *received { return c.ask("tools/call", params("t", `{"text":"`+text+`"}`)) })
	})
}

// eachRoute runs a test for each pair of MCP revisions and each way to reach a tool: at /mcp/u, at /mcp, in a tool set, and through
// call_tool. The function params builds the parameters that call the tool "t" or "open" in that way.
func eachRoute(t *testing.T, test func(t *testing.T, s *server, c caller, params func(tool, arguments string) string)) {
	const tools = `"tools":[{"name":"t","inputSchema":{"type":"object"}},{"name":"open","inputSchema":{"type":"object"}}]`
	for _, way := range []string{"modern to modern", "modern to legacy", "legacy to modern", "legacy to legacy"} {
		for _, endpoint := range []struct{ name, upstream, toolset, query, params string }{
			{"upstream", "u", "", "", `"name":"%s","arguments":%s`},
			{"merged", "", "", "", `"name":"u__%s","arguments":%s`},
			{"tool set", "", "desk", "", `"name":"renamed_%s","arguments":%s`},
			{"call_tool", "", "", "tools=search", `"name":"call_tool","arguments":{"name":"u__%s","arguments":%s}`},
		} {
			t.Run(way+" at "+endpoint.name, func(t *testing.T) {
				withRig(t, func(t *testing.T, r *rig) {
					s := r.upstream("u", &server{modern: strings.HasSuffix(way, "modern"), pages: map[string]string{"": tools}})
					c := r.agent("A", endpoint.upstream)
					items := []raftfsm.ToolsetItem{{Tool: "u/t", Name: "renamed_t"}, {Tool: "u/open", Name: "renamed_open"}}
					r.apply(&raftfsm.PutToolset{Toolset: raftfsm.Toolset{Name: "desk", Items: items}})
					c.prepare = func(request *http.Request) {
						request.URL.RawQuery = endpoint.query
						if endpoint.toolset != "" {
							request.URL.Path = "/mcp/sets/" + endpoint.toolset
							request.SetPathValue("set", endpoint.toolset)
						}
					}
					if strings.HasPrefix(way, "legacy") {
						c = c.initialize()
					}
					test(t, s, c, func(tool, arguments string) string { return fmt.Sprintf(endpoint.params, tool, arguments) })
				})
			})
		}
	}
}

func TestExternalChecksInspectToolArgumentsAtEveryEndpoint(t *testing.T) {
	eachEndpoint(t, func(t *testing.T, s *server, r *rig, call func(string) *received) {
		r.check(raftfsm.Check{Name: "scan", Tools: []string{"u/t"}})
		r.apply(&raftfsm.PutRedaction{Redaction: raftfsm.Redaction{
			Name: "mail", Arguments: true, Classes: []string{"email"}, Action: raftfsm.RedactionMask,
		}})
		call("poison").wants("check scan denies the call: rule 7", "!tampered")
		r.wantChecksAudited(auditrecord.KindUse, "scan: deny: rule 7")
		call("doubtful").wants("has no spec.approver")
		call("crash").wants("check scan has given no decision", "!status 500")
		wantCalls(t, s, 0)

		r.scanner.read()
		call("hello ann@example.com").wants("hello [email]", "!tampered", "!rule 7")
		const want = `{"check":"scan","of":"arguments","agent":"A","upstream":"u","method":"tools/call","item":"t",` +
			`"arguments":{"text":"hello [email]"}}`
		if got := r.scanner.read(); got != want {
			t.Errorf("the service received %s, want only %s", got, want)
		}
		r.wantChecksAudited(auditrecord.KindUse, "scan: allow: rule 7")
	})
}

func TestExternalChecksInspectToolResultsAtEveryEndpoint(t *testing.T) {
	eachEndpoint(t, func(t *testing.T, s *server, r *rig, call func(string) *received) {
		r.check(raftfsm.Check{Name: "scan", Results: true, Tools: []string{"t"}})
		call("poison").wants("check scan denies the result: rule 7", "may have run", "!poison")
		r.wantChecksAudited(auditrecord.KindOutcome, "scan: deny: rule 7")
		call("doubtful").wants("only a tool's arguments can get", "!doubtful")
		padding := strings.Repeat("x", mcp.MinOutlined)
		for _, mediaType := range []string{"application/json", "text/event-stream"} {
			replyInPieces(s, mediaType, `"content":[{"type":"text","text":"`+padding+` poison"}]`, 1<<20)
			call("large").wants("check scan denies the result", "!xxx")
		}

		r.scanner.read()
		r.apply(&raftfsm.PutRedaction{Redaction: raftfsm.Redaction{Name: "mail", Classes: []string{"email"}, Action: raftfsm.RedactionMask}})
		replyInPieces(s, "application/json", `"content":[{"type":"text","text":"ann@example.com `+upstreamKey+`"}]`, 1<<20)
		call("secrets").wants("[email]", "!tampered")
		r.wantScanned(`"of":"results"`, `"item":"t"`, "[email]", "!ann@", "!"+upstreamKey)
	})
}

func TestExternalCheckCanMakeACallWaitForApproval(t *testing.T) {
	eachEndpoint(t, func(t *testing.T, s *server, r *rig, call func(string) *received) {
		d := withApprovals(r)
		r.check(raftfsm.Check{Name: "scan", Approver: "leads"})
		waiting := call("doubtful")
		waiting.wants("!doubtful")
		wantCalls(t, s, 0)
		a := d.pending()[0]
		details, _ := d.service.Details(a)
		if !slices.Equal(a.Approvers, []string{"leads"}) || !slices.Equal(details.AskedBy, []string{"check scan: rule 7"}) {
			t.Errorf("the request has the approvers %q and the rules %q, want leads and the check with its reason", a.Approvers, details.AskedBy)
		}
		r.wantChecksAudited(auditrecord.KindUse, "scan: ask: rule 7")
		d.decide(true, "")
		waiting.wants("doubtful", "!isError")
		wantCalls(t, s, 1)
	})
}

func TestShadowAndFailOpenChecksLetCallsThroughButAreAudited(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		r.upstream("u", &server{modern: true})
		c := r.agent("A", "u")
		r.check(raftfsm.Check{Name: "lenient", AllowOnError: true, Tools: []string{"t"}})
		r.check(raftfsm.Check{Name: "other", Agents: []string{"B"}})
		r.check(raftfsm.Check{Name: "trial", Shadow: true, Results: true})
		c.call("t", `"arguments":{"text":"crash"}`).wants(`"result"`, "crash")
		r.wantChecksAudited(auditrecord.KindUse, "lenient (onError: allow): error: the service responded with status 500 instead of 200")
		c.call("unchecked", `"arguments":{"text":"poison"}`).wants(`"result"`, "poison")
		r.wantChecksAudited(auditrecord.KindUse)
		r.wantChecksAudited(auditrecord.KindOutcome, "trial (shadow): deny: rule 7")
	})
}

func TestExternalChecksInspectPromptsAndResourcesButNotLists(t *testing.T) {
	for _, results := range []bool{false, true} {
		withRig(t, func(t *testing.T, r *rig) {
			r.upstream("u", &server{modern: true})
			c := r.agent("A", "u")
			r.check(raftfsm.Check{Name: "scan", Results: results})
			c.ask("tools/list", "").wants(`"tools"`)
			r.wantScanned("!check")
			c.ask("prompts/get", `"name":"p","arguments":{"text":"poison"}`).wants("check scan denies")
			c.ask("resources/read", `"uri":"x://poison"`).wants("check scan denies")
			c.ask("completion/complete", `"ref":{"type":"ref/prompt","name":"p"},"argument":{"name":"a","value":"poison"}`).
				wants("check scan denies")
		})
	}
}

func TestAccessIsVerifiedAgainAfterAnExternalCheck(t *testing.T) {
	for _, results := range []bool{false, true} {
		for want, change := range map[string]func(*rig){
			"revoked":                func(r *rig) { r.revoke(raftfsm.RevokeAgent, "A") },
			cluster.ErrStale.Error(): func(r *rig) { r.stale.Store(true) },
		} {
			withRig(t, func(t *testing.T, r *rig) {
				s, c := r.upstream("u", &server{modern: true}), r.agent("A", "u")
				r.check(raftfsm.Check{Name: "scan", Results: results})
				call := c.call("t", `"arguments":{"text":"sluggish"}`)
				change(r)
				time.Sleep(2 * time.Second)
				if results {
					call.wants("!sluggish")
				} else {
					call.wants(want)
					wantCalls(t, s, 0)
				}
			})
		}
	}
}

// An external check is replaced while a call runs. The call's result must still go to the old check, because a call keeps the configuration
// under which it was authorized.
func TestRunningCallUsesTheExternalChecksConfiguredWhenItStarted(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		s, c := r.upstream("u", &server{modern: true}), r.agent("A", "u")
		r.check(raftfsm.Check{Name: "old", Results: true})
		call := c.call("waiting")
		r.apply(&raftfsm.DeleteCheck{Name: "old"})
		r.check(raftfsm.Check{Name: "new", Results: true})
		s.send("running", "done")
		call.wants("done")
		r.wantChecksAudited(auditrecord.KindOutcome, "old: allow: rule 7")
	})
}

// askOnce starts a tool call during which the server s asks the client for input with the given message. It returns the call's response.
func askOnce(s *server, c caller, message string) *received {
	request := `"method":"elicitation/create","params":{"message":"` + message + `","requestedSchema":{"type":"object"}}`
	if !s.modern {
		call := c.call("streaming")
		s.send("running", `"id":"q",`+request)
		return call
	}
	s.intercept = func(w http.ResponseWriter, _ *http.Request, m serverMessage) bool {
		if m.Method != "tools/call" || strings.Contains(string(m.Params), "inputResponses") {
			return false
		}
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprintf(w, `{"jsonrpc":"2.0","id":%s,"result":{"resultType":"input_required","requestState":"s","inputRequests":{"upstream":{%s}}}}`,
			m.ID, request)
		return true
	}
	return c.call("streaming")
}

func TestClientInputIsCheckedBeforeItReachesTheUpstream(t *testing.T) {
	for _, text := range []string{"harmless", "poison"} {
		eachWay(t, func(t *testing.T, s *server, c caller) {
			c.check(raftfsm.Check{Name: "scan", Tools: []string{"streaming"}})
			call, input := askOnce(s, c, "Who?"), `{"action":"accept","content":{"text":"`+text+`"}}`
			if c.session == "" {
				c.call("streaming", `"requestState":"`+call.member("requestState")+`"`, `"inputResponses":{"upstream":`+input+`}`).read()
			} else {
				c.send(http.MethodPost, `{"jsonrpc":"2.0","id":"`+call.member("id")+`","result":`+input+`}`, http.Header{}).read()
			}
			c.wantScanned(`"input":{`, text)
			if got := s.count("tools/call") == 2 || strings.Contains(s.responses(), text); got != (text == "harmless") {
				t.Errorf("the upstream received the input %s: %v, want %v", text, got, !got)
			}
		})
	}
}

func TestExternalResultChecksAlsoInspectElicitationRequests(t *testing.T) {
	eachWay(t, func(t *testing.T, s *server, c caller) {
		c.check(raftfsm.Check{Name: "scan", Results: true})
		askOnce(s, c, "poison").wants("check scan denies the result", "!poison")
	})
}

func TestExternalChecksInspectTheResultsOfMCPTasks(t *testing.T) {
	for _, modern := range []bool{true, false} {
		for _, upstream := range []string{"u", ""} {
			withRig(t, func(t *testing.T, r *rig) {
				s, c := r.upstream("u", &server{modern: modern}), r.agent("A", upstream)
				const status = `"taskId":"7","status":"completed","createdAt":"2026-01-01T00:00:00Z","lastUpdatedAt":"2026-01-01T00:00:00Z"`
				const content = `"content":[{"type":"text","text":"poison for ann@example.com"}]`
				results := map[string]string{"tools/call": `"task":{` + status + `}`, "tasks/result": content}
				fetch, params := "tasks/result", `"task":{}`
				if modern {
					results = map[string]string{
						"tools/call": `"resultType":"task",` + status, "tasks/get": `"resultType":"complete",` + status + `,"result":{` + content + `}`,
					}
					fetch = "tasks/get"
					params = `"arguments":{}`
					c.capabilities = `{"extensions":{"` + mcp.ExtensionTasks + `":{}}}`
				} else {
					c = c.initialize()
				}
				s.intercept = func(w http.ResponseWriter, _ *http.Request, m serverMessage) bool {
					if results[m.Method] != "" {
						w.Header().Set("Content-Type", "application/json")
						fmt.Fprintf(w, `{"jsonrpc":"2.0","id":%s,"result":{%s}}`, m.ID, results[m.Method])
					}
					return results[m.Method] != ""
				}
				handle := c.call("t", params).member("taskId")
				r.check(raftfsm.Check{Name: "scan", Results: true, Tools: []string{"t"}})
				r.apply(&raftfsm.PutRedaction{Redaction: raftfsm.Redaction{Name: "mail", Classes: []string{"email"}, Action: raftfsm.RedactionMask}})
				if modern {
					c.prepare = func(request *http.Request) { request.Header.Set(mcp.HeaderName, handle) }
				}
				c.ask(fetch, `"taskId":"`+handle+`"`).wants("check scan denies the result", "!poison")
				r.wantScanned(`"method":"tools/call","item":"t"`, "poison for [email]")

				results[fetch] = strings.ReplaceAll(results[fetch], "poison", "Zebedee")
				c.ask(fetch, `"taskId":"`+handle+`"`).wants("[hidden] for [email]", "!Zebedee")
			})
		}
	}
}

func TestExternalChecksInspectAResultOnAResumedStream(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		s, c := r.upstream("u", &server{}), r.agent("A", "u").initialize()
		r.check(raftfsm.Check{Name: "scan", Results: true, Tools: []string{"t"}})
		var id json.RawMessage
		text := "poison"
		s.intercept = func(w http.ResponseWriter, request *http.Request, m serverMessage) bool {
			w.Header().Set("Content-Type", "text/event-stream")
			if m.Method == "tools/call" {
				id = m.ID
				fmt.Fprint(w, "id: 1\ndata:\n\n")
			} else if request.Method == http.MethodGet {
				fmt.Fprintf(w, "id: 2\ndata: {\"jsonrpc\":\"2.0\",\"id\":%s,\"result\":{\"content\":[],\"text\":%q}}\n\n", id, text)
			}
			return m.Method == "tools/call" || request.Method == http.MethodGet
		}
		_, event, _ := strings.Cut(c.call("t").read(), "id: ")
		event, _, _ = strings.Cut(event, "\n")
		c.send(http.MethodGet, "", http.Header{mcp.HeaderLastEvent: {event}}).wants("check scan denies the result", "!"+string(id), "!poison")
		text = "Zebedee"
		c.send(http.MethodGet, "", http.Header{mcp.HeaderLastEvent: {event}}).wants("[hidden]", "!Zebedee")
	})
}
