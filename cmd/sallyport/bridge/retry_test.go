package bridge

import (
	"net/http"
	"sync/atomic"
	"testing"
)

func TestOnlyIdempotentRequestsAreRetried(t *testing.T) {
	r := &relay{idempotent: newIdempotentTools()}
	learn := func(tools string) {
		t.Helper()
		m, err := parseMessage([]byte(`{"jsonrpc":"2.0","id":1,"result":{"tools":` + tools + `}}`))
		if err != nil {
			t.Fatal(err)
		}
		r.idempotent.record(m)
	}
	learn(`[{"name":"reads","annotations":{"readOnlyHint":true}},{"name":"sets","annotations":{"idempotentHint":true,"destructiveHint":true}},
		{"name":"adds","annotations":{"readOnlyHint":false}},{"name":"silent"},{"name":"odd","annotations":{"readOnlyHint":"true"}},
		{"name":"changed","annotations":{"readOnlyHint":true}}]`)
	learn(`[{"name":"changed"}]`)
	learn(`"no list"`)
	for line, want := range map[string]bool{
		`{"id":1,"method":"initialize"}`:                                            true,
		`{"id":1,"method":"ping"}`:                                                  true,
		`{"id":1,"method":"server/discover"}`:                                       true,
		`{"id":1,"method":"tools/list"}`:                                            true,
		`{"id":1,"method":"resources/read"}`:                                        true,
		`{"id":1,"method":"resources/subscribe"}`:                                   false,
		`{"id":1,"method":"tasks/cancel"}`:                                          false,
		`{"id":1,"method":"vendor/thing"}`:                                          false,
		`{"id":1,"method":"tools/call"}`:                                            false,
		`{"id":1,"method":"tools/call","params":{"name":"reads"}}`:                  true,
		`{"id":1,"method":"tools/call","params":{"name":"sets"}}`:                   true,
		`{"id":1,"method":"tools/call","params":{"name":"adds"}}`:                   false,
		`{"id":1,"method":"tools/call","params":{"name":"silent"}}`:                 false,
		`{"id":1,"method":"tools/call","params":{"name":"odd"}}`:                    false,
		`{"id":1,"method":"tools/call","params":{"name":"changed"}}`:                false,
		`{"id":1,"method":"tools/call","params":{"name":"unknown"}}`:                false,
		`{"id":1,"method":"tools/call","params":{"name":"reads","task":{"ttl":1}}}`: false,
		`{"method":"notifications/initialized"}`:                                    true,
		`{"method":"notifications/vendor"}`:                                         false,
		`{"id":1,"result":{}}`:                                                      false,
	} {
		m, err := parseMessage([]byte(line))
		if err != nil {
			t.Fatal(err)
		}
		if got := r.isIdempotent(m); got != want {
			t.Errorf("%s: %t, want %t", line, got, want)
		}
	}
	r.idempotent.clear()
	if r.idempotent.has("reads") {
		t.Error("the tool is still idempotent after tools/list_changed, want its annotations dropped")
	}
}

// The node passes its health checks, but aborts every MCP request. The relay must give up after maxRetries, and must not
// repeat the tool call at all.
func TestRelayRetriesAnAbortedRequestALimitedNumberOfTimes_Long(t *testing.T) {
	t.Parallel()
	for era, request := range eras {
		for method, want := range map[string]int32{"tools/list": 1 + maxRetries, listenMethod: 1 + maxRetries, "tools/call": 1} {
			if era == "legacy" && method == listenMethod {
				continue
			}
			t.Run(era+" "+method, func(t *testing.T) {
				var asked atomic.Int32
				node := startScriptedNode(t, func(http.ResponseWriter, *http.Request, message) {
					asked.Add(1)
					panic(http.ErrAbortHandler)
				})
				client := connect(t, node.URL)
				client.send(request("1", method, ""))
				client.expectFailure("1", codeBroken, "broke before the response")
				client.end()
				if got := asked.Load(); got != want {
					t.Errorf("the node was asked %d times, want %d", got, want)
				}
			})
		}
	}
}

// The connection breaks in the middle of the response.
func TestRequestIsRetriedIfItsResponseBreaksAfterTheHeaders(t *testing.T) {
	for _, content := range []string{"application/json", "text/event-stream"} {
		for era, request := range eras {
			t.Run(era+" "+content, func(t *testing.T) {
				var asked atomic.Int32
				node := startScriptedNode(t, func(w http.ResponseWriter, _ *http.Request, m message) {
					if asked.Add(1) == 1 {
						w.Header().Set("Content-Type", content)
						_, _ = w.Write([]byte(`{"jsonrpc":`))
						_ = http.NewResponseController(w).Flush()
						panic(http.ErrAbortHandler)
					}
					answerJSON(w, http.StatusOK, result(m, `{}`))
				})
				client := connect(t, node.URL)
				client.send(request("1", "prompts/get", ""))
				client.expect(`{"jsonrpc":"2.0","id":1,"result":{}}`)
				client.end()
			})
		}
	}
}
