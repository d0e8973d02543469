package gateway

import (
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func logged(text string) string {
	return `"method":"notifications/message","params":{"level":"error","data":"` + text + `"}`
}

func TestUpstreamLogMessagesGoToTheNewestRunningCallOrElseToTheClientsStream(t *testing.T) {
	withRig(t, func(_ *testing.T, r *rig) {
		s, c := r.upstream("u", &server{}), r.agent("A", "").initialize()
		r.apply(&raftfsm.PutRedaction{Redaction: raftfsm.Redaction{
			Name: "mail", Tools: []string{"other"}, Classes: []string{"email"}, Action: raftfsm.RedactionMask,
		}})
		stream := c.listen()
		c.call("t")
		// The upstream logs before the gateway has attached the client's stream to the new upstream session. The message
		// must still arrive, redacted.
		s.send("", logged("early ann@example.com"))
		stream.wants("early", "!ann@")
		older, newer := c.call("waiting"), c.call("waiting")
		s.send("", logged("during ann@example.com"))
		newer.wants("during", "!ann@")
		older.wants("!during")
		stream.wants("!during")
	})
}

func TestLogMessagesFromSharedUpstreamSessionsDoNotReachClients(t *testing.T) {
	for _, stateless := range []bool{false, true} {
		withRig(t, func(t *testing.T, r *rig) {
			s, c := r.upstream("u", &server{stateless: stateless}), r.agent("A", "").initialize()
			responses := []*received{c.listen()}
			if stateless {
				c.ask("resources/subscribe", `"uri":"u+x://a"`).read()
				responses = append(responses, c.call("waiting"))
			}
			if s.openStreams() == 0 {
				t.Fatal("the upstream has no stream, want one for the log")
			}
			s.send("", logged("private"))
			for _, response := range responses {
				response.wants("!private")
			}
		})
	}
}

func TestProgressOnTheSessionsStreamReachesItsOwnCall(t *testing.T) {
	withRig(t, func(_ *testing.T, r *rig) {
		ids := make(chan string, 2)
		s := r.upstream("u", &server{intercept: func(_ http.ResponseWriter, _ *http.Request, m serverMessage) bool {
			if m.Method == "tools/call" {
				ids <- string(m.ID)
			}
			return false
		}})
		c := r.agent("A", "").initialize()
		first, second := c.call("waiting", `"_meta":{"progressToken":"a"}`), c.call("waiting", `"_meta":{"progressToken":"b"}`)
		s.send("", `"method":"notifications/progress","params":{"progress":1,"progressToken":`+<-ids+`}`)
		first.wants(`"progressToken":"a"`)
		second.wants("!progress")
	})
}

func TestFloodOfLogMessagesDropsOnlyLogMessages(t *testing.T) {
	withRig(t, func(_ *testing.T, r *rig) {
		s, c := r.upstream("u", &server{}), r.agent("A", "").initialize()
		own := c.ownSession()
		s.send(own, `"id":1,"method":"elicitation/create","params":{"message":"sure?"}`)
		s.send(own, `"method":"notifications/elicitation/complete","params":{"elicitationId":"e"}`)
		for i := range 300 {
			s.send(own, logged(fmt.Sprintf("line %d.%1000s", i, "")))
		}
		synctest.Wait()
		c.listen().wants("sure?", "elicitation/complete", "line 299.", "!line 0.")
	})
}

func TestUpstreamCancellationCarriesTheRequestIDThatTheClientKnows(t *testing.T) {
	for _, route := range []string{"call to call", "session to call", "session to stream"} {
		withRig(t, func(t *testing.T, r *rig) {
			s, c := r.upstream("u", &server{}), r.agent("A", "").initialize()
			from, to := c.ownSession(), c.listen()
			if strings.HasSuffix(route, "call") {
				to = c.call("streaming")
			}
			if strings.HasPrefix(route, "call") {
				from = "running"
			}
			s.send(from, `"id":7,"method":"elicitation/create","params":{"message":"sure?"}`)
			id := to.member("id")
			s.send(from, `"method":"notifications/cancelled","params":{"requestId":99}`)
			s.send(from, `"method":"notifications/cancelled","params":{"requestId":7}`)
			to.wants(`"requestId":"`+id+`"`, `!"requestId":99`)
			c.send(http.MethodPost, fmt.Sprintf(`{"jsonrpc":"2.0","id":%q,"result":{}}`, id), http.Header{}).read()
			if got := s.responses(); strings.Contains(got, `"id":7`) {
				t.Errorf("%s: the upstream received %q, want no response to its cancelled request", route, got)
			}
		})
	}
}

func TestNewLogLevelIsForwardedToTheUpstreamImmediately(t *testing.T) {
	for _, isRemote := range []bool{false, true} {
		withRig(t, func(t *testing.T, r *rig) {
			s, levels := r.upstream("u", &server{}), &received{t: t}
			s.intercept = func(w http.ResponseWriter, r *http.Request, m serverMessage) bool {
				switch m.Method {
				case "logging/setLevel":
					fmt.Fprintf(levels, "%s %s", r.Header.Get(mcp.HeaderSession), m.Params)
				case "initialize":
					w.Header().Set(mcp.HeaderSession, s.begin())
					s.reply(w, m, `"protocolVersion":"2025-11-25","capabilities":{"tools":{},"logging":{}}`)
				}
				return m.Method == "initialize"
			}
			if isRemote {
				r.moveToAnotherRegion()
			}
			c := r.agent("A", "").initialize()
			own := c.ownSession()
			for _, level := range []string{"debug", "error"} {
				c.ask("logging/setLevel", `"level":"`+level+`"`)
				levels.wants(own + ` {"level":"` + level)
			}
			c.call("t")
			levels.wants("!level")
		})
	}
}

func TestRefusedLogLevelIsNotRepeatedWithEachCall(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		var isRefusing atomic.Bool
		isRefusing.Store(true)
		s, c := r.upstream("u", refusingMethod("logging/setLevel", &isRefusing)), r.agent("A", "").initialize()
		c.ask("logging/setLevel", `"level":"debug"`)
		c.call("t").wants("session ")
		c.call("t").wants("session ")
		if s.count("logging/setLevel") != 1 {
			t.Errorf("the upstream was sent the level %d times, want once", s.count("logging/setLevel"))
		}
	})
}

func TestCallIsRetriedAfterALostSessionUnlessTheUpstreamReportedProgress(t *testing.T) {
	for notice, want := range map[string]int{
		logged("closing before ID"): 2, `"method":"notifications/progress","params":{"progress":1,"progressToken":ID}`: 1,
	} {
		eachClient(t, func() *server { return &server{} }, func(t *testing.T, s *server, c caller) {
			c.declareNoSessionState()
			own := c.ownSession()
			s.intercept = func(_ http.ResponseWriter, r *http.Request, m serverMessage) bool {
				if m.Method == "tools/call" && r.Header.Get(mcp.HeaderSession) == own {
					s.send(own, strings.Replace(notice, "ID", string(m.ID), 1))
					time.Sleep(time.Millisecond)
					s.restart()
				}
				return false
			}
			reply := c.call("t").read()
			if got := s.count("tools/call") - 1; got != want {
				t.Errorf("after %s, the call was sent %d times, want %d; the client received %q", notice, got, want, reply)
			}
		})
	}
}
