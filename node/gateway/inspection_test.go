package gateway

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/raftfsm"
	"github.com/sallyport-gateway/sallyport/transport"
)

// marked is the sensitive value that must not leak in these tests. Redactions hide it as an email address, and the fake check service
// denies it for the word "poison".
const marked = "poison@corp.example"

// wiretap records the headers and bodies that a gateway sends to upstreams.
type wiretap struct {
	*rig
	mu   sync.Mutex // mu protects the field sent.
	sent strings.Builder
}

func (r *rig) tapUpstreams() *wiretap {
	w, config := &wiretap{rig: r}, r.config
	config.Transport = w
	r.gateway = New(config)
	return w
}

func (w *wiretap) Do(ctx context.Context, u *raftfsm.Upstream, call *transport.Call) (*http.Response, error) {
	w.mu.Lock()
	fmt.Fprintf(&w.sent, "%v %s\n", call.Header, call.Body.Bytes())
	w.mu.Unlock()
	return w.rig.Do(ctx, u, call)
}

// read returns the headers and bodies that were sent to upstreams since read was last called.
func (w *wiretap) read() string {
	w.mu.Lock()
	defer w.mu.Unlock()
	defer w.sent.Reset()
	return w.sent.String()
}

// plant puts one of the given values at a random place in the JSON value v, as a new field or in place of an existing one. It never changes
// the fields named in skip.
func plant(random *rand.Rand, v jsontext.Value, values, skip []string) jsontext.Value {
	if items, err := mcp.ParseArray(v); err == nil {
		i := random.IntN(len(items))
		items[i] = plant(random, items[i], values, skip)
		return mcp.Array(items)
	}
	o := mcp.ObjectOrEmpty(v)
	names := []string{"extra", "uri", "cursor", "task", "ref", "params", "error", "requestState", "resultType", "type", "isError", "_meta"}
	for _, i := range random.Perm(len(o)) {
		if m := o[i]; (m.Value.Kind() == '{' || m.Value.Kind() == '[') && !slices.Contains(skip, m.Name) && random.IntN(3) > 0 {
			o[i].Value = plant(random, m.Value, values, skip)
			return o.JSON()
		}
		names = append(names, o[i].Name, strings.ToUpper(o[i].Name[:1])+o[i].Name[1:])
	}
	names = slices.DeleteFunc(names, func(name string) bool { return slices.Contains(skip, name) })
	return o.Set(names[random.IntN(len(names))], jsontext.Value(values[random.IntN(len(values))])).JSON()
}

// inspections lists the redactions and the external check that can protect the tool "t". Each comes with JSON values that it must block.
var inspections = map[string]struct {
	apply  func(r *rig, arguments bool)
	values []string
}{
	"class": {func(r *rig, arguments bool) {
		r.apply(&raftfsm.PutRedaction{Redaction: raftfsm.Redaction{
			Name: "mail", Tools: []string{"t"}, Arguments: arguments, Classes: []string{"email"}, Action: raftfsm.RedactionMask,
		}})
	}, []string{`"` + marked + `"`, `{"` + marked + `":1}`, `[{"type":"` + marked + `"}]`}},
	"field": {func(r *rig, arguments bool) {
		r.apply(&raftfsm.PutRedaction{Redaction: raftfsm.Redaction{
			Name: "pay", Tools: []string{"t"}, Arguments: arguments, Fields: []string{"$..pay"}, Action: raftfsm.RedactionRemove,
		}})
	}, []string{`{"pay":"` + marked + `"}`, `[{"a":{"pay":["` + marked + `"]}}]`, `"see {\"pay\": \"` + marked + `\", \"b\": NaN}"`}},
	"check": {func(r *rig, arguments bool) {
		r.check(raftfsm.Check{Name: "scan", Tools: []string{"t"}, Results: !arguments})
	}, []string{`"` + marked + `"`, `{"` + marked + `":1}`}},
}

// eachInspection runs a test for each redaction or check in the map inspections, at every endpoint and for each pair of MCP revisions. The
// test gets a function request that builds the body and header of a tool call.
func eachInspection(t *testing.T, arguments bool, test func(t *testing.T, s *server, c caller, values []string, request callBuilder)) {
	for name, inspection := range inspections {
		t.Run(name, func(t *testing.T) {
			eachRoute(t, func(t *testing.T, s *server, c caller, params func(tool, arguments string) string) {
				inspection.apply(c.rig, arguments)
				test(t, s, c, inspection.values, func(tool string) (string, http.Header) {
					return c.request("1", "tools/call", params(tool, `{"text":"for `+tool+`"}`))
				})
			})
		})
	}
}

type callBuilder func(tool string) (string, http.Header)

const plantedMessages = 40

func TestSensitiveValueNeverReachesAnUpstreamUninspected(t *testing.T) {
	t.Parallel()
	random := rand.New(rand.NewPCG(1, 0))
	eachInspection(t, true, func(t *testing.T, s *server, c caller, values []string, request callBuilder) {
		tap := c.tapUpstreams()
		for range plantedMessages {
			body, header := request("t")
			// Put the sensitive value anywhere except in "_meta", "id" and "name", which the manual documents as not inspected.
			body = string(plant(random, jsontext.Value(body), values, []string{"_meta", "id", "name"}))
			header.Set(mcp.HeaderParamPrefix+"Undeclared", marked)
			c.send(http.MethodPost, body, header).read()
			// If the random change has removed the tool's name, the request no longer calls the protected tool, so forwarding it is not a leak.
			if sent := tap.read(); strings.Contains(sent, marked) && strings.Contains(body, `"name"`) {
				t.Fatalf("for %s the upstream received\n%s", body, sent)
			}
		}
		if s.count("tools/call") == 0 {
			t.Error("no call reached the upstream, so the test proves nothing")
		}
	})
}

func TestSensitiveValueNeverReachesAClientUninspected(t *testing.T) {
	t.Parallel()
	random := rand.New(rand.NewPCG(1, 0))
	const reply = `{"jsonrpc":"2.0","id":"$ID","result":{"content":[{"type":"text","text":"{\"a\":\"%s\"}"}],` +
		`"structuredContent":{"a":1,"b":[{}]}}}`
	messages := []string{
		fmt.Sprintf(reply, "small"), fmt.Sprintf(reply, strings.Repeat("large ", mcp.MinOutlined/5)),
		`{"jsonrpc":"2.0","id":"$ID","error":{"code":1,"message":"no","data":{}}}`,
		`{"jsonrpc":"2.0","id":"q","method":"elicitation/create","params":{"message":"Who?","requestedSchema":{"type":"object"}}}`,
		`{"jsonrpc":"2.0","id":"q","method":"ping","params":{}}`,
	}
	eachInspection(t, false, func(t *testing.T, s *server, c caller, values []string, request callBuilder) {
		rt := routeByID(s)
		call := func(tool string) *received {
			body, header := request(tool)
			return c.send(http.MethodPost, body, header)
		}
		for range plantedMessages {
			// Call the protected tool "t" and the unprotected tool "open" concurrently with the same request id, to check that their
			// responses are not mixed up.
			guarded, open := call("t"), call("open")
			message := string(plant(random, jsontext.Value(messages[random.IntN(len(messages))]), values, []string{"id", "method"}))
			rt.send(rt.call("for t"), strings.ReplaceAll(message, `"$ID"`, "$ID"))
			rt.send(rt.call("for t"), textReply("{}"))
			rt.send(rt.call("for open"), textReply("unguarded "+marked))
			if got := guarded.read(); strings.Contains(got, marked) {
				t.Fatalf("for %.600s the client received\n%.600s", message, got)
			}
			open.wants("unguarded " + marked)
		}
	})
}

func TestUnknownRequestFieldsDoNotBypassExternalChecks(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		r.upstream("u", &server{modern: true})
		tap, c := r.tapUpstreams(), r.agent("A", "u")
		r.check(raftfsm.Check{Name: "scan", Tools: []string{"t"}})
		for tool, isInspected := range map[string]bool{"t": true, "open": false} {
			body, header := c.request("1", "tools/call", `"name":"`+tool+`","arguments":{},"hint":"kept"`)
			header.Set(mcp.HeaderParamPrefix+"Undeclared", "beside")
			c.send(http.MethodPost, `{"extra":"outside",`+body[1:], header).wants(`\"hint\":\"kept\"`)
			if sent := tap.read(); strings.Contains(sent, "outside") == isInspected || strings.Contains(sent, "beside") == isInspected {
				t.Errorf("for the tool %s the upstream received %s", tool, sent)
			}
		}
		r.wantScanned(`"arguments":{},"other":{"hint":"kept"}`)
	})
}

func TestMcpParamHeaderMustMatchItsArgumentWhenAnExternalCheckApplies(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		const tools = `"tools":[{"name":"t","inputSchema":{"type":"object","properties":{"region":{"type":"string","x-mcp-header":"Region"}}}}]`
		r.upstream("u", &server{modern: true, pages: map[string]string{"": tools}})
		tap, c := r.tapUpstreams(), r.agent("A", "u")
		r.check(raftfsm.Check{Name: "scan"})
		call := func(region string) *received {
			body, header := c.request("1", "tools/call", `"name":"t","arguments":{"region":"eu"}`)
			header.Set(mcp.HeaderParamPrefix+"Region", region)
			return c.send(http.MethodPost, body, header)
		}
		call("us").wants("differs from argument region")
		call("eu").wants(`"result"`)
		if sent := tap.read(); !strings.Contains(sent, "Mcp-Param-Region:[eu]") || strings.Contains(sent, "[us]") {
			t.Errorf("the upstream received %s, want only the header that agrees with the argument", sent)
		}
	})
}

func TestTheUpstreamLearnsAtOnceOfAWithheldElicitation(t *testing.T) {
	const request = `"id":"q","method":"elicitation/create","params":{"message":"%s","requestedSchema":{"type":"object"}}`
	for _, upstream := range []string{"u", ""} {
		for _, onSessionStream := range []bool{false, true} {
			for _, ofResults := range []bool{true, false} {
				withRig(t, func(t *testing.T, r *rig) {
					s, c := r.upstream("u", &server{}), r.agent("A", upstream).initialize()
					r.check(raftfsm.Check{Name: "scan", Results: ofResults})
					carrier, stream := c.call("streaming"), "running"
					if onSessionStream {
						if stream = fmt.Sprint(s.openSessions()); upstream != "" {
							carrier = c.listen()
						}
					}
					if ofResults {
						s.send(stream, fmt.Sprintf(request, "poison"))
						carrier.wants("!poison")
					} else {
						s.send(stream, fmt.Sprintf(request, "Who?"))
						answer := `{"jsonrpc":"2.0","id":"` + carrier.member("id") + `","result":{"action":"accept","content":{"a":"poison"}}}`
						c.send(http.MethodPost, answer, http.Header{}).read()
					}
					if got := s.responses(); !strings.Contains(got, `"id":"q","error"`) || strings.Contains(got, "poison") {
						t.Errorf("at /mcp/%s, stream %s, check of results %v: the upstream received %q, want an error", upstream, stream, ofResults, got)
					}
				})
			}
		}
	}
}
