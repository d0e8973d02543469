package gateway

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/sallyport-gateway/sallyport/node/telemetry"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const (
	traceOfA = "4bf92f3577b34da6a3ce929d0e0e4736"
	traceOfB = "0af7651916cd43dd8448eb211c80319c"
)

func traceparent(traceID string) string { return "00-" + traceID + "-00f067aa0ba902b7-01" }

// newTracingObserver must be called outside of a rig, because its exporters use sockets and the real clock.
func newTracingObserver(t *testing.T) Observer {
	t.Helper()
	collector := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	t.Cleanup(collector.Close)
	observer, err := telemetry.New(t.Context(), telemetry.Config{Registry: prometheus.NewRegistry(), Endpoint: collector.URL})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = observer.Shutdown(context.Background()) })
	return observer
}

// tracedRequest is the trace context with which a request has reached a server.
type tracedRequest struct{ method, header, meta, state, baggage string }

func (r tracedRequest) isIn(traceID string) bool {
	contexts := slices.DeleteFunc([]string{r.header, r.meta}, func(context string) bool { return context == "" })
	isForeign := func(context string) bool { return !strings.Contains(context, traceID) }
	return len(contexts) > 0 && !slices.ContainsFunc(contexts, isForeign)
}

// recordTraces returns a function that takes the requests which s has received since its last call.
func recordTraces(s *server) (take func() []tracedRequest) {
	var mu sync.Mutex
	var received []tracedRequest
	s.intercept = func(_ http.ResponseWriter, r *http.Request, m serverMessage) bool {
		var params struct {
			Meta struct{ Traceparent string } `json:"_meta"`
		}
		_ = json.Unmarshal(m.Params, &params) // a GET has no params
		mu.Lock()
		defer mu.Unlock()
		received = append(received, tracedRequest{
			method: m.Method, meta: params.Meta.Traceparent,
			header: r.Header.Get("Traceparent"), state: r.Header.Get("Tracestate"), baggage: r.Header.Get("Baggage"),
		})
		return false
	}
	return func() (taken []tracedRequest) {
		mu.Lock()
		defer mu.Unlock()
		taken, received = received, nil
		return taken
	}
}

func onlyMethod(requests []tracedRequest, method string) []tracedRequest {
	return slices.DeleteFunc(slices.Clone(requests), func(r tracedRequest) bool { return r.method != method })
}

// inTrace returns a client that sends a trace context in the header of each request.
func (c caller) inTrace(traceID string) caller {
	prepare := c.prepare
	c.prepare = func(r *http.Request) {
		if prepare != nil {
			prepare(r)
		}
		r.Header.Set("Traceparent", traceparent(traceID))
		r.Header.Set("Tracestate", "vendor="+traceID)
		r.Header.Set("Baggage", "run="+traceID)
	}
	return c
}

// callInTrace sends a tools/call with a trace context in its _meta.
func (c caller) callInTrace(traceID, params string) *received {
	body, header := c.request("1", "tools/call", params)
	member := fmt.Sprintf(`"traceparent":%q`, traceparent(traceID))
	if c.session == "" {
		body = strings.Replace(body, `"_meta":{`, `"_meta":{`+member+",", 1)
	} else {
		body = strings.Replace(body, `"params":{`, `"params":{"_meta":{`+member+"},", 1)
	}
	return c.send(http.MethodPost, body, header)
}

func TestCallReachesItsServerInTheTraceOfItsClient(t *testing.T) {
	observer := newTracingObserver(t)
	endpoints := []struct{ name, upstream, set, query, params string }{
		{name: "one server", upstream: "u", params: `"name":"t"`},
		{name: "all servers", params: `"name":"u__t"`},
		{name: "call_tool", query: "tools=search", params: `"name":"call_tool","arguments":{"name":"u__t"}`},
		{name: "tool set", set: "s", params: `"name":"alias"`},
	}
	for _, tracing := range []string{"tracing on", "tracing off"} {
		for _, way := range []string{"modern to modern", "modern to legacy", "legacy to modern", "legacy to legacy"} {
			for _, at := range endpoints {
				for _, carrier := range []string{"header", "_meta"} {
					t.Run(strings.Join([]string{tracing, way, at.name, carrier}, "/"), func(t *testing.T) {
						withRig(t, func(t *testing.T, r *rig) {
							if tracing == "tracing on" {
								r.observer.Observer = observer
							}
							take := recordTraces(r.upstream("u", &server{modern: strings.HasSuffix(way, "modern")}))
							r.apply(&raftfsm.PutToolset{Toolset: raftfsm.Toolset{Name: "s", Items: []raftfsm.ToolsetItem{{Tool: "u/t", Name: "alias"}}}})
							c := r.agent("A", at.upstream)
							c.prepare = func(r *http.Request) {
								r.URL.RawQuery = at.query
								r.SetPathValue("set", at.set)
							}
							if strings.HasPrefix(way, "legacy") {
								c = c.initialize()
							}
							for _, traceID := range []string{traceOfA, traceOfB} { // the second call finds the session of the first
								if carrier == "header" {
									c.inTrace(traceID).ask("tools/call", at.params).wants("session ")
								} else {
									c.callInTrace(traceID, at.params).wants("session ")
								}
								calls := onlyMethod(take(), "tools/call")
								if len(calls) != 1 || !calls[0].isIn(traceID) {
									t.Fatalf("the server got the calls %+v, want one in trace %s", calls, traceID)
								}
								if carrier == "header" && (calls[0].state != "vendor="+traceID || calls[0].baggage != "run="+traceID) {
									t.Errorf("the server got %+v, want the client's tracestate and baggage", calls[0])
								}
							}
						})
					})
				}
			}
		}
	}
}

func TestTraceDoesNotOutliveItsRequestInWhatCallersShare(t *testing.T) {
	observer := newTracingObserver(t)
	eachWay(t, func(t *testing.T, s *server, a caller) {
		a.observer.Observer = observer
		take := recordTraces(s)
		a.inTrace(traceOfA).ask("tools/list", "").wants("inputSchema")
		a.inTrace(traceOfA).call("t").wants("session ")
		take()

		s.breakStreams()
		b := a.agent("B", a.upstream)
		if a.session != "" {
			b = b.initialize()
		}
		b.listen()
		s.send("", `"method":"notifications/tools/list_changed"`)
		for _, c := range []caller{b, b.inTrace(traceOfB), a} {
			c.ask("tools/list", "").wants("inputSchema")
			c.call("t").wants("session ")
		}
		for _, got := range take() {
			if strings.Contains(fmt.Sprint(got), traceOfA) {
				t.Errorf("the server got %+v, want nothing of the trace of an earlier request", got)
			}
		}
	})
}

func TestCancellationIsInTheTraceOfItsCall(t *testing.T) {
	observer := newTracingObserver(t)
	withRig(t, func(t *testing.T, r *rig) {
		r.observer.Observer = observer
		take := recordTraces(r.upstream("u", &server{}))
		c := r.agent("A", "").initialize()
		c.callInTrace(traceOfA, `"name":"u__slow"`).wants("!result")
		c.send(http.MethodPost, `{"jsonrpc":"2.0","method":"notifications/cancelled","params":{"requestId":1}}`, http.Header{}).read()
		if got := onlyMethod(take(), "notifications/cancelled"); len(got) != 1 || !got[0].isIn(traceOfA) {
			t.Errorf("the server got the cancellations %+v, want one in trace %s", got, traceOfA)
		}
	})
}

func TestSubrequestTakesItsTraceToAnotherNode(t *testing.T) {
	observer := newTracingObserver(t)
	withRig(t, func(t *testing.T, r *rig) {
		r.observer.Observer = observer
		r.upstream("u", &server{modern: true})
		r.edit(func(u *raftfsm.Upstream) { u.Regions = []string{"far"} })
		forwarded := make(chan string, 8)
		r.peer = func(request *http.Request) (*http.Response, error) {
			forwarded <- request.Header.Get("Traceparent")
			return &http.Response{StatusCode: http.StatusServiceUnavailable, Body: http.NoBody}, nil
		}
		r.agent("A", "").inTrace(traceOfA).ask("tools/list", "").read()
		if got := <-forwarded; !strings.Contains(got, traceOfA) {
			t.Errorf("the other node got the traceparent %q, want one of trace %s", got, traceOfA)
		}
	})
}
