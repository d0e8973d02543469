package editor

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
)

// startNode starts a fake gateway node whose tool list has two pages with one tool each. Calls of the tool "broken" fail. A lost session
// is reported for the first call of "restarted", and for every call of "forgetful". The parameter firstMeta gives the JSON fields of the
// first page's _meta.
func startNode(t *testing.T, firstMeta ...string) *httptest.Server {
	var hasReported atomic.Bool
	s := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		has := func(text string) bool { return strings.Contains(string(body), text) }
		switch {
		case has(`"initialize"`):
			w.Header().Set(mcp.HeaderSession, "session")
		case r.Header.Get(mcp.HeaderSession) == "" && !has(mcp.LatestModern):
			w.WriteHeader(http.StatusBadRequest)
		case r.Method == http.MethodGet || has("subscriptions/listen"):
			fmt.Fprint(w, "retry: 10\n\nid: tools\ndata: \n\n")
			_ = http.NewResponseController(w).Flush()
			<-r.Context().Done()
		case has(`"cursor":"2"`):
			fmt.Fprint(w, `{"result":{"tools":[{"inputSchema":{}}],"_meta":{"sallyport/unavailable":["crm"]}}}`)
		case has("tools/list"):
			fmt.Fprintf(w, `{"result":{"tools":[{"inputSchema":{}}],"nextCursor":"2","_meta":{%s}}}`, strings.Join(firstMeta, ","))
		case has(`"forgetful"`) || (has(`"restarted"`) && !hasReported.Swap(true)):
			fmt.Fprint(w, `{"result":{"isError":true,"content":[{"type":"text","text":"db has lost this session"}]}}`)
		case has("tools/call"):
			fmt.Fprintf(w, "data: {\"method\":\"notifications/progress\"}\n\ndata: {\"result\":{\"isError\":%t}}\n\n", has("broken"))
		}
	}))
	s.EnableHTTP2 = true
	s.StartTLS()
	t.Cleanup(s.Close)
	return s
}

// runEditor starts a simulated editor that expects the given number of tools. For each tool list that the editor fetches, the returned
// channel receives nil, or an error that says what is wrong with the list.
func runEditor(t *testing.T, isModern bool, tools int, nodes ...*httptest.Server) (*Editor, <-chan error) {
	roots := x509.NewCertPool()
	var origins []string
	for _, n := range nodes {
		roots.AddCert(n.Certificate())
		origins = append(origins, n.URL)
	}
	lists := make(chan error, 10)
	e := New(Config{
		Balancer: NewBalancer(roots, origins...), SignIn: &SignIn{expires: time.Now().Add(time.Hour)}, IsModern: isModern, Tools: tools,
		OnList: func(shortfall error) { lists <- shortfall }, OnError: func(err error) { t.Log(err) },
	})
	ctx, stop := context.WithCancel(t.Context())
	started := make(chan struct{})
	var running sync.WaitGroup
	running.Go(func() { e.Run(ctx, func() { close(started) }) })
	t.Cleanup(running.Wait)
	t.Cleanup(stop)
	<-started
	return e, lists
}

func TestSimulatedEditorFailsOverToAnotherNode(t *testing.T) {
	for _, isModern := range []bool{false, true} {
		t.Run(fmt.Sprint("modern ", isModern), func(t *testing.T) {
			t.Parallel()
			nodes := []*httptest.Server{startNode(t), startNode(t)}
			e, lists := runEditor(t, isModern, 2, nodes...)
			if !e.IsReady() || <-lists != nil {
				t.Fatal("the editor has no complete list after its start")
			}
			first := e.Node()
			_ = nodes[first].Listener.Close()
			nodes[first].CloseClientConnections()
			for e.Node() == first || !e.IsReady() {
				time.Sleep(time.Millisecond)
			}
			if hasListedAgain := e.Lists() > 1; hasListedAgain != isModern {
				t.Errorf("the editor has listed again at the other node: %t, want %t", hasListedAgain, isModern)
			}
			if good, broken := e.Call(t.Context(), "good"), e.Call(t.Context(), "broken"); good != nil || broken == nil {
				t.Errorf("the calls returned %v and %v, want an error only for the second", good, broken)
			}
		})
	}
}

func TestSimulatedEditorRepeatsACallOnceAfterALostSession(t *testing.T) {
	e, _ := runEditor(t, true, 2, startNode(t))
	losses := 0
	e.conf.OnLoss = func() { losses++ }
	if err := e.Call(t.Context(), "restarted"); err != nil || losses != 1 {
		t.Errorf("got %v and %d losses, want a success and one loss", err, losses)
	}
	if err := e.Call(t.Context(), "forgetful"); !errors.Is(err, errSessionLost) {
		t.Errorf("got %v when the repeat was refused too, want %v", err, errSessionLost)
	}
}

func TestSimulatedEditorKeepsTheLastDelayThatItsStreamHasNamed(t *testing.T) {
	var e Editor
	if err := e.follow(t.Context(), strings.NewReader("retry: 9000\n\nretry: 3000\ndata: \n\n")); err != nil || e.namedDelay != 3*time.Second {
		t.Errorf("the editor would wait for %s (error %v), want 3s", e.namedDelay, err)
	}
}

func TestSimulatedEditorReportsWhyAToolListIsIncomplete(t *testing.T) {
	e, lists := runEditor(t, true, 3, startNode(t))
	if err := <-lists; err == nil || !strings.Contains(err.Error(), `2 of 3 tools: ["crm"]`) || e.IsReady() {
		t.Errorf("shortfall = %v and ready = %t, want the counts and the gateway's reason, and not ready", err, e.IsReady())
	}
}

func TestSimulatedEditorReportsAnOutdatedToolListButStaysReady(t *testing.T) {
	e, lists := runEditor(t, true, 2, startNode(t, `"sallyport/outdated":{"wiki":"late"}`))
	if err := <-lists; err == nil || !strings.Contains(err.Error(), `{"wiki":"late"}`) || !e.IsReady() {
		t.Errorf("shortfall = %v and ready = %t, want the gateway's reason, and ready", err, e.IsReady())
	}
}
