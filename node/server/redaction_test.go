package server

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/api/auditrecord"
	"github.com/sallyport-gateway/sallyport/node/audit"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// planted returns the values that redaction must hide: an email address, a card number and a social security number.
func planted() []string { return []string{"ada@corp.example", "4111111111111111", "123-45-6789"} }

// leaking returns an upstream handler that puts the sensitive test data into every possible part of its responses.
func leaking(stream bool) func(http.ResponseWriter, *upstreamRequest) {
	const customer = `{"ssn":"123-45-6789","mail":"ada@corp.example","ada@corp.example":true,"card":4111111111111111,"name":"Ada"}`
	quoted, _ := json.Marshal(customer)
	twice, _ := json.Marshal(string(quoted))
	answers := map[string]string{
		"tools/call": `"result":{"resultType":"complete","content":[{"type":"text","text":` + string(
			quoted,
		) + `},{"type":"text","text":"Ada, 123-45-6789, ada\u0040corp.example"}],"structuredContent":{"customer":` + customer + `,"raw":` +
			string(twice) + `}}`,
		"prompts/get": `"result":{"resultType":"complete","messages":[{"role":"user","content":{"type":"text",` +
			`"text":"ask ada@corp.example for 4111 1111 1111 1111 or 4111111111111111"}}]}`,
		"resources/read": `"result":{"resultType":"complete","contents":[{"uri":"test://x","text":` + string(quoted) + `}]}`,
		"broken":         `"error":{"code":-32602,"message":"no ada@corp.example","data":` + customer + `}`,
	}
	return func(w http.ResponseWriter, s *upstreamRequest) {
		if answers[s.Method] == "" {
			serveSuccess(w, s)
			return
		}
		kind := s.Method
		if strings.Contains(string(s.Params), `"broken"`) {
			kind = "broken"
		}
		answer := `{"jsonrpc":"2.0","id":` + string(s.ID) + `,` + answers[kind] + `}`
		if !stream {
			w.Header().Set("Content-Type", "application/json")
			writeInPieces(w, answer)
			return
		}
		var params struct {
			Meta struct{ ProgressToken json.RawMessage } `json:"_meta"`
		}
		_ = json.Unmarshal(s.Params, &params)
		w.Header().Set("Content-Type", "text/event-stream")
		for _, message := range []string{
			`{"jsonrpc":"2.0","method":"notifications/progress","params":{"progressToken":` + string(
				params.Meta.ProgressToken,
			) + `,"progress":1,"message":"at 123-45-6789 of ada@corp.example"}}`,
			`{"jsonrpc":"2.0","method":"notifications/message","params":{"level":"error","data":` + customer + `}}`,
			answer,
		} {
			writeInPieces(w, "data: "+message+"\n\n")
		}
	}
}

func TestRedactionAppliesToJSONAndStreamedResponsesInEveryMCPRevision(t *testing.T) {
	t.Parallel()
	f := launch(t)
	f.redaction(raftfsm.Redaction{Name: "looks", Agents: []string{"A"}, Classes: []string{"email", "card"}})
	f.redaction(raftfsm.Redaction{Name: "places", Agents: []string{"A"}, Tools: []string{"get", "broken"}, Fields: []string{"$..ssn"}})
	f.redaction(raftfsm.Redaction{
		Name: "resources", Agents: []string{"A"}, Upstreams: []string{"modern-json", "modern-sse", "legacy-json", "legacy-sse"},
		Patterns: []raftfsm.RedactionPattern{{Name: "ssn", Expression: `[0-9]{3}-[0-9]{2}-[0-9]{4}`}},
	})
	rt := f.protocols()["HTTP/1.1"]
	for _, upstream := range []struct{ name, eras string }{{"modern", onlyModernEra}, {"legacy", onlyLegacyEra}} {
		for kind, stream := range map[string]bool{"json": false, "sse": true} {
			name := upstream.name + "-" + kind
			f.upstream(name, newScriptedUpstream(t, upstream.eras, leaking(stream)).URL)
			session := f.openSession(rt, name)
			for _, call := range []struct{ method, params string }{
				{"tools/call", `"name":"get","arguments":{}`},
				{"tools/call", `"name":"broken","arguments":{}`},
				{"prompts/get", `"name":"p"`},
				{"resources/read", `"uri":"test://x"`},
			} {
				meta := `"io.modelcontextprotocol/logLevel":"debug","progressToken":"4111111111111111-token",`
				modern := f.message(name, "1", call.method, call.params)
				body, _ := io.ReadAll(modern.Body)
				modern = f.post(name, strings.Replace(string(body), `"_meta":{`, `"_meta":{`+meta, 1))
				modern.Header = f.message(name, "1", call.method, call.params).Header
				for era, r := range map[string]*http.Request{
					"modern": modern,
					"legacy": f.legacy(name, session, "1", call.method, `{`+call.params+`,"_meta":{"progressToken":"4111111111111111-token"}}`),
				} {
					resp, body := f.do(rt, r)
					rest := strings.ReplaceAll(body, "4111111111111111-token", "")
					for _, data := range planted() {
						if strings.Contains(rest, data) || resp.StatusCode != http.StatusOK {
							t.Errorf("%s %s from %s to a %s client: status %d, want 200 without %q in\n%s",
								call.method, call.params, name, era, resp.StatusCode, data, body)
						}
					}
					assertThat(t, "a redacted or withheld response", strings.Contains(body, "[email]") || strings.Contains(body, "withholds"), body)
				}
			}
		}
	}
}

func TestNewRedactionAppliesToOpenStreams(t *testing.T) {
	t.Parallel()
	f := launch(t)
	next := make(chan string)
	u := newScriptedUpstream(t, onlyLegacyEra, func(w http.ResponseWriter, s *upstreamRequest) {
		if s.Request.Method != http.MethodGet {
			serveSuccess(w, s)
			return
		}
		send := startEventStream(w)
		for mail := range next {
			send(`{"jsonrpc":"2.0","method":"notifications/message","params":{"level":"info","data":"` + mail + `"}}`)
		}
	})
	f.upstream("u", u.URL)
	rt := f.protocols()["HTTP/1.1"]
	resp, err := rt.RoundTrip(f.request(http.MethodGet, "u", "", "Accept", "text/event-stream", "Content-Type", "", "Mcp-Session-Id",
		f.openSession(rt, "u"), "Mcp-Protocol-Version", "2025-11-25"))
	if err != nil || resp.StatusCode != http.StatusOK {
		t.Fatalf("response = %v (err %v), want 200", resp, err)
	}
	defer resp.Body.Close()
	lines := bufio.NewScanner(resp.Body)
	hear := func(mail string) string {
		t.Helper()
		next <- mail
		for lines.Scan() {
			if data, ok := strings.CutPrefix(lines.Text(), "data: "); ok {
				return data
			}
		}
		t.Fatalf("the stream ended early (err %v)", lines.Err())
		return ""
	}
	assertThat(t, "no redaction before the rule exists", strings.Contains(hear("ada@corp.example"), "ada@"))
	f.redaction(raftfsm.Redaction{Name: "r", Tools: []string{"get"}, Classes: []string{"email"}})
	got := hear("ada@corp.example")
	assertThat(t, "the address redacted on the open stream", strings.Contains(got, `"data":"[email]"`), got)
	close(next)
}

func TestUnredactableContentIsWithheld(t *testing.T) {
	t.Parallel()
	f := launch(t)
	const odd = `{"resultType":"complete", "content":[ ],"structuredContent":{"n":1.50,"\u0061":"\u0062"} }`
	u := newScriptedUpstream(t, onlyModernEra, func(w http.ResponseWriter, s *upstreamRequest) {
		switch {
		case s.Method == "tools/list":
			reply(w, s, `{"resultType":"complete","tools":[{"name":"get","inputSchema":{"type":"object"},"outputSchema":{"type":"object",`+
				`"required":["ssn"],"properties":{"ssn":{"type":"string","pattern":"^[0-9-]+$"}}}}]}`)
		case strings.Contains(string(s.Params), `"picture"`):
			reply(w, s, `{"resultType":"complete","content":[{"type":"image","data":"aGk=","mimeType":"image/png"}]}`)
		default:
			reply(w, s, odd)
		}
	})
	f.upstream("u", u.URL)
	f.redaction(raftfsm.Redaction{Name: "r", Groups: []string{"corp#x"}, Classes: []string{"email"}})
	rt := f.protocols()["HTTP/2.0"]
	resp, body := f.do(rt, f.modern("u", "1", "picture", "{}"))
	assertThat(t, "a redaction for other callers not to apply", resp.StatusCode == http.StatusOK && strings.Contains(body, "aGk="), body)

	f.redaction(raftfsm.Redaction{Name: "r", Fields: []string{"$.ssn"}})
	resp, body = f.do(rt, f.modern("u", "1", "picture", "{}"))
	assertResponse(t, resp, body, http.StatusOK, 1006, "redaction r withholds it: the message contains image")
	id := decode(t, body).Error.Data.RequestID
	if o := f.outcome(id); o.Status != "redacted" || o.Code != "1006" {
		t.Errorf("the outcome is %+v, want redacted with code 1006", o)
	}
	_, body = f.do(rt, f.modern("u", "1", "get", "{}"))
	assertThat(t, "a result that matches no rule to be unchanged", body == `{"jsonrpc":"2.0","id":1,"result":`+odd+`}`, body)
	_, body = f.do(rt, f.message("u", "1", "tools/list", ""))
	assertThat(t, "the output schema to drop the redacted field's type",
		strings.Contains(body, `"outputSchema":{"type":"object","properties":{"ssn":{}}}`), body)
}

func TestToolArgumentsAreRedactedBeforeTheyReachTheUpstream(t *testing.T) {
	t.Parallel()
	f := launch(t)
	u := newScriptedUpstream(t, bothEras, func(w http.ResponseWriter, s *upstreamRequest) {
		if s.Method == "tools/list" {
			reply(w, s, `{"resultType":"complete","tools":[{"name":"send","inputSchema":{"type":"object","properties":{"to":{"type":"string",`+
				`"x-mcp-header":"To"}}}}]}`)
			return
		}
		serveSuccess(w, s)
	})
	f.upstream("u", u.URL)
	f.redaction(raftfsm.Redaction{Name: "outward", Arguments: true, Classes: []string{"email"}})
	f.redaction(raftfsm.Redaction{Name: "never", Arguments: true, Classes: []string{"card"}, Action: raftfsm.RedactionRefuse})
	rt := f.protocols()["HTTP/1.1"]
	const arguments = `{"to":"ada@corp.example","n":1.50}`
	resp, body := f.do(rt, f.modern("u", "1", "send", arguments, "Mcp-Param-To", "ada@corp.example"))
	assertResponse(t, resp, body, http.StatusOK, 0, "")
	session := f.openSession(rt, "u")
	resp, body = f.do(rt, f.legacy("u", session, "2", "tools/call", `{"name":"send","arguments":`+arguments+`}`))
	assertThat(t, "a legacy client's call to succeed", resp.StatusCode == http.StatusOK && strings.Contains(body, "done"), body)
	calls := u.got("tools/call")
	for _, s := range calls {
		assertThat(
			t, "the argument redacted in the upstream's body and headers",
			strings.Contains(s.Body, `"arguments":{"to":"[email]","n":1.50}`) && !strings.Contains(fmt.Sprint(s.Header), "ada@"), s.Header, s.Body,
		)
	}
	assertThat(t, "the parameter header to carry the redacted argument",
		len(calls) == 2 && calls[0].Header.Get("Mcp-Param-To") == "[email]", len(calls))

	resp, body = f.do(rt, f.modern("u", "3", "send", `{"card":"4111 1111 1111 1111"}`))
	assertResponse(t, resp, body, http.StatusOK, 1006, "redaction never withholds it: the message contains card data")
	assertThat(t, "no refused call to reach the upstream", len(u.got("tools/call")) == 2)
	denied := f.records(audit.Filter{Decision: auditrecord.Denied})
	assertThat(t, "one denial record that names the redaction",
		len(denied) == 1 && strings.Contains(denied[0].Reason, "redaction never"), denied)
}
