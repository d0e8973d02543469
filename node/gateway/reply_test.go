package gateway

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/api/auditrecord"
	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
)

// answerCalls makes the server s answer tool calls with the given status, media type and body. It replaces $ID in the body with the call's
// id. If the response is an event stream, it stays open afterwards.
func answerCalls(s *server, status int, mediaType, body string) {
	s.intercept = func(w http.ResponseWriter, r *http.Request, m serverMessage) bool {
		if m.Method != "tools/call" {
			return false
		}
		w.Header().Set("Content-Type", mediaType)
		w.WriteHeader(status)
		if text := strings.ReplaceAll(body, "$ID", string(m.ID)); mediaType == "application/json" {
			fmt.Fprint(w, text)
		} else {
			fmt.Fprint(w, "id: 1\ndata: ping\n\ndata: "+text+"\n\n")
			<-r.Context().Done()
		}
		return true
	}
}

func TestAProxysErrorPageIsAFailureOfTheUpstream(t *testing.T) {
	eachWay(t, func(t *testing.T, s *server, c caller) {
		for _, status := range []int{http.StatusBadGateway, http.StatusOK} {
			for _, page := range []string{`{"error":"Bad Gateway"}`, `{"error":{"code":502,"message":"Bad Gateway"}}`} {
				answerCalls(s, status, "application/json", page)
				c.call("t").wants(`"jsonrpc":"2.0"`, fmt.Sprintf(`"code":%d`, mcp.CodeUpstream), "!Bad Gateway")
				outcomes := c.recorded(auditrecord.KindOutcome, "tools/call")
				if got := outcomes[len(outcomes)-1].Status; got != string(pipeline.UpstreamError) {
					t.Errorf("%s with status %d is audited as %q, want an error of the upstream", page, status, got)
				}
			}
		}
	})
}

func TestANullErrorBesideAResultIsAccepted(t *testing.T) {
	eachWay(t, func(t *testing.T, s *server, c caller) {
		for _, mediaType := range []string{"application/json", "text/event-stream"} {
			answerCalls(s, http.StatusOK, mediaType, `{"jsonrpc":"2.0","id":$ID,"error":null,"result":{"content":[],"done":1}}`)
			c.call("t").wants(`"done":1`)
		}
	})
}

func TestUnparsableReplyFailsItsCall(t *testing.T) {
	eachWay(t, func(t *testing.T, s *server, c caller) {
		answerCalls(s, http.StatusOK, "text/event-stream", `{"jsonrpc":"2.0","id":$ID,"result":{"content":[],"a":NaN}}`)
		c.call("t").wants("not a JSON-RPC response", "may have run")
	})
}

func TestTasksResultMethodIsUnavailableToStatelessClients(t *testing.T) {
	for _, upstream := range []string{"u", ""} {
		withRig(t, func(t *testing.T, r *rig) {
			r.upstream("u", &server{modern: true})
			r.agent("A", upstream).ask("tasks/result", `"taskId":"7"`).wants(fmt.Sprint(mcp.CodeMethodNotFound))
		})
	}
}

func TestLargeResultAfterAKeepAliveIsSentAsOneCompleteSSEEvent(t *testing.T) {
	text := strings.Repeat("x", 2*pipeline.BodyChunk)
	eachWay(t, func(t *testing.T, s *server, c caller) {
		for _, space := range []string{"", "\n", "\r"} {
			var upstream server
			replyInPieces(&upstream, "application/json", `"content":[`+space+`{"type":"text","text":"`+text+`"}]`, 1<<20)
			s.intercept = func(w http.ResponseWriter, r *http.Request, m serverMessage) bool {
				if m.Method == "tools/call" {
					// Delay the result until the gateway has sent a keep-alive, which turns its response to the client into an event stream.
					time.Sleep(20 * time.Second)
				}
				return upstream.intercept(w, r, m)
			}
			call := c.call("t")
			time.Sleep(20 * time.Second)
			got := strings.ReplaceAll(call.read(), text, "TEXT")
			_, data, _ := strings.Cut(got, "data: ")
			data, isEnded := strings.CutSuffix(strings.ReplaceAll(data, "\ndata: ", ""), mcp.EndOfEvent)
			if !isEnded || strings.ContainsAny(data, "\r\n") || !strings.Contains(data, "TEXT") {
				t.Errorf("with %q in the result, received %.300q, want one whole event", space, got)
			}
		}
	})
}
