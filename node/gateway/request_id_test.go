package gateway

import (
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	"iter"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// router imitates how the official SDKs' servers route responses: by session and request id. If two calls in a session have the same id,
// the messages of both go to the newer call's connection.
type router struct {
	mu          sync.Mutex // mu protects the fields below.
	connections map[string]chan string
	calls       []routedCall
}

type routedCall struct{ key, id, params string }

// routeByID makes the server s route its responses to tool calls by request id, and returns the router through which the test sends them.
func routeByID(s *server) *router {
	rt := &router{connections: map[string]chan string{}}
	s.intercept = func(w http.ResponseWriter, r *http.Request, m serverMessage) bool {
		if m.Method != "tools/call" {
			return false
		}
		events, key := make(chan string, 8), r.Header.Get(mcp.HeaderSession)+string(m.ID)
		rt.mu.Lock()
		// A server of MCP 2026-07-28 answers each request on its own connection, so give every call a unique key.
		if s.modern {
			key = fmt.Sprint(len(rt.calls))
		}
		rt.connections[key], rt.calls = events, append(rt.calls, routedCall{key, string(m.ID), string(m.Params)})
		rt.mu.Unlock()
		w.Header().Set("Content-Type", "text/event-stream")
		w.WriteHeader(http.StatusOK)
		for {
			select {
			case event := <-events:
				fmt.Fprint(w, event)
			case <-r.Context().Done():
				return true
			}
		}
	}
	return rt
}

// call returns the latest tool call that the server has received with the given text in its parameters.
func (rt *router) call(text string) routedCall {
	rt.mu.Lock()
	defer rt.mu.Unlock()
	for _, c := range slices.Backward(rt.calls) {
		if strings.Contains(c.params, text) {
			return c
		}
	}
	return routedCall{}
}

// send writes a message to the response stream of the given call, after replacing $ID with the call's request id.
func (rt *router) send(about routedCall, message string) {
	rt.mu.Lock()
	defer rt.mu.Unlock()
	if events := rt.connections[about.key]; events != nil {
		events <- "data: " + strings.ReplaceAll(message, "$ID", about.id) + "\n\n"
	}
}

func textReply(text string) string {
	return `{"jsonrpc":"2.0","id":$ID,"result":{"content":[{"type":"text","text":"` + text + `"}]}}`
}

// callWithID calls a tool of the upstream "u" with the given JSON-RPC request id. The client must have a session.
func (c caller) callWithID(id, tool, params string) *received {
	if c.upstream == "" {
		tool = "u__" + tool
	}
	return c.send(http.MethodPost, `{"jsonrpc":"2.0","id":`+id+`,"method":"tools/call","params":{"name":"`+tool+`"`+params+`}}`, http.Header{})
}

func (c caller) cancel(id string) *received {
	return c.send(http.MethodPost, `{"jsonrpc":"2.0","method":"notifications/cancelled","params":{"requestId":`+id+`}}`, http.Header{})
}

// eachSession runs a test with a session-based client, against servers of both MCP revisions and at both /mcp/u and /mcp.
func eachSession(t *testing.T, test func(*testing.T, *server, caller)) {
	eachWay(t, func(t *testing.T, s *server, c caller) {
		if c.session != "" {
			test(t, s, c)
		}
	})
}

// neighbours is a fake Peers that passes cancellations on to the test's other gateways.
type neighbours struct {
	*rig
	others []*Gateway
}

func (*rig) Cancel(context.Context, [sha256.Size]byte) iter.Seq[string] {
	return slices.Values([]string(nil))
}

func (n neighbours) Cancel(_ context.Context, key [sha256.Size]byte) iter.Seq[string] {
	var ids []string
	for _, g := range n.others {
		ids = append(ids, g.Cancel(key)...)
	}
	return slices.Values(ids)
}

// moveToAnotherNode starts a second gateway with the same cluster state, and sends the test's further requests to it.
func (r *rig) moveToAnotherNode() {
	first, config := r.gateway, r.config
	config.Node, config.Peers = "other", neighbours{r, []*Gateway{first}}
	r.gateway = New(config)
	r.t.Cleanup(first.Close)
}

func TestCallsWithTheSameIDGetTheirOwnResultsAndProgress(t *testing.T) {
	eachSession(t, func(t *testing.T, s *server, c caller) {
		rt := routeByID(s)
		c.apply(&raftfsm.PutRedaction{Redaction: raftfsm.Redaction{
			Name: "mail", Tools: []string{"fetch"}, Classes: []string{"email"}, Action: raftfsm.RedactionMask,
		}})
		const token = `,"_meta":{"progressToken":1}`
		fetch, lookup := c.callWithID("1", "fetch", token), c.callWithID("1", "lookup", token)
		if rt.call("fetch").id == rt.call("lookup").id {
			t.Errorf("the upstream got the id %s twice", rt.call("fetch").id)
		}
		sent := regexp.MustCompile(`"progressToken":\d+`).FindString(rt.call("fetch").params)
		rt.send(rt.call("fetch"), `{"jsonrpc":"2.0","method":"notifications/progress","params":{`+sent+`,"progress":50}}`)
		rt.send(rt.call("fetch"), textReply("ada@corp.example"))
		rt.send(rt.call("lookup"), textReply("bob@corp.example"))
		fetch.wants(`"progressToken":1,"progress":50`, `"id":1,`, "[email]", "!@")
		lookup.wants(`"id":1,`, "bob@corp.example", "!ada", "!progress")
	})
}

func TestACancellationFindsItsCallThroughAnyNode(t *testing.T) {
	for _, elsewhere := range []bool{false, true} {
		eachSession(t, func(t *testing.T, s *server, c caller) {
			rt, bystander := routeByID(s), c.agent("B", c.upstream).initialize()
			cancelled, kept := c.callWithID("1", "cancelled", ""), c.callWithID("2", "kept", "")
			others := bystander.callWithID("1", "others", "")
			if elsewhere {
				c.moveToAnotherNode()
			}
			c.cancel("1").wantsStatus(http.StatusAccepted).read()
			if !cancelled.ended.Load() || kept.ended.Load() || others.ended.Load() {
				t.Errorf("ended: the cancelled call %v, the next one %v, another caller's %v; want only the first",
					cancelled.ended.Load(), kept.ended.Load(), others.ended.Load())
			}
			got, want := s.responses(), `"requestId":`+rt.call("cancelled").id
			if !s.modern && (!strings.Contains(got, want) || strings.Count(got, "requestId") != 1) {
				t.Errorf("the upstream received %s, want one cancellation with %s", got, want)
			}
		})
	}
}

// breakOff makes the server s break the connection of each tool call after one event. A GET that resumes the stream receives the message in
// the parameter resumed. The returned pointer holds the latest call's request id.
func breakOff(s *server, resumed string) *string {
	id := new(string)
	s.intercept = func(w http.ResponseWriter, r *http.Request, m serverMessage) bool {
		w.Header().Set("Content-Type", "text/event-stream")
		if m.Method == "tools/call" {
			*id = string(m.ID)
			fmt.Fprint(w, "id: 1\ndata:\n\n")
			_ = w.(*pipeWriter).CloseWithError(io.ErrUnexpectedEOF)
		} else if r.Method == http.MethodGet {
			fmt.Fprint(w, "id: 2\ndata: "+strings.ReplaceAll(resumed, "$ID", *id)+"\n\n")
		}
		return m.Method == "tools/call" || r.Method == http.MethodGet
	}
	return id
}

func TestStreamResumedAtAnotherNodeKeepsItsRequestIDAndRedactions(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		s, c := r.upstream("u", &server{}), r.agent("A", "u").initialize()
		r.apply(&raftfsm.PutRedaction{Redaction: raftfsm.Redaction{
			Name: "mail", Tools: []string{"fetch"}, Classes: []string{"email"}, Action: raftfsm.RedactionMask,
		}})
		breakOff(s, textReply("ada@corp.example"))
		for tool, want := range map[string]string{"fetch": "[email]", "lookup": "ada@corp.example"} {
			stream := c.callWithID("7", tool, "").read()
			if strings.Contains(stream, "error") {
				t.Fatalf("received %s, want a stream that ends without a response", stream)
			}
			_, event, _ := strings.Cut(stream, "id: ")
			event, _, _ = strings.Cut(event, "\n")
			r.moveToAnotherNode()
			c.send(http.MethodGet, "", http.Header{mcp.HeaderLastEvent: {event}}).wants(`"id":7,`, want)
			// A stream that is opened without Last-Event-ID belongs to no call. It must not deliver the result, because the call's
			// redactions would not apply.
			c.send(http.MethodGet, "", http.Header{}).wants(": open\n\n", "!result")
		}
	})
}

func TestACallCanBeCancelledAfterItsStreamHasBroken(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		s, c := r.upstream("u", &server{}), r.agent("A", "u").initialize()
		id := breakOff(s, "")
		c.callWithID("7", "t", "").read()
		c.cancel("7").read()
		c.cancel("7").wantsStatus(http.StatusAccepted).read()
		if got := s.responses(); strings.Count(got, "requestId") != 1 || !strings.Contains(got, *id) {
			t.Errorf("the upstream received %s, want one cancellation of %s", got, *id)
		}
	})
}

func TestCancellationReachesAnotherNodeDespiteAnEarlierBrokenStream(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		s, c := r.upstream("u", &server{}), r.agent("A", "u").initialize()
		routeByID(s)
		running := c.callWithID("1", "running", "")
		r.moveToAnotherNode()
		breakOff(s, "")
		c.callWithID("1", "broken", "").read()
		c.cancel("1").wantsStatus(http.StatusAccepted).read()
		if got := s.responses(); !running.ended.Load() || strings.Count(got, "requestId") != 2 {
			t.Errorf("the call ended: %v; the upstream received %s; want both calls cancelled", running.ended.Load(), got)
		}
	})
}
