//go:build faults

package faults

import (
	"bytes"
	"crypto/sha256"
	"crypto/tls"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/testing/testnode"
)

// TestEveryUpstreamCallHasAnAuditRecordDespiteKills kills nodes at random moments while agents call, 200 times unless FAULTS_KILLS is set.
// Every call that reached the upstream must have exactly one audit record. Only a call that was in flight during a kill may have a record
// without having reached the upstream.
func TestEveryUpstreamCallHasAnAuditRecordDespiteKills(t *testing.T) {
	const nodes, callers = 4, 8
	kills := int(number(t, "FAULTS_KILLS", 200))
	arrived := &arrivals{m: map[string]int{}}
	upstream := httptest.NewServer(arrived)
	defer upstream.Close()
	s := settings(t)
	var all sync.WaitGroup
	var surplus, records atomic.Int64
	for i := range nodes {
		all.Go(func() {
			n := &singleNode{t: t, dir: filepath.Join(s.Dir, fmt.Sprint(i)), callers: callers, random: rand.New(rand.NewPCG(uint64(i), 1))}
			if err := n.open(s.Program, upstream.URL); err != nil {
				t.Errorf("node %d failed: %v", i, err)
				return
			}
			for range kills / nodes {
				if err := n.callAndKill(); err != nil {
					t.Errorf("node %d failed: %v", i, err)
					return
				}
			}
			used, err := n.countAuditRecords()
			if err != nil {
				t.Errorf("node %d failed: %v", i, err)
			}
			n.judge(arrived, used)
			for digest, times := range used {
				records.Add(int64(times))
				if arrived.times(digest) == 0 {
					surplus.Add(1)
				}
			}
		})
	}
	all.Wait()
	total, twice := arrived.total()
	t.Logf(
		"%d kills: %d calls reached the upstream, %d records of uses, %d of them of calls that did not", kills, total, records.Load(),
		surplus.Load(),
	)
	if twice > 0 {
		t.Errorf("%d calls reached the upstream more than once", twice)
	}
	if int(records.Load())-int(surplus.Load()) != total {
		t.Errorf("%d calls reached the upstream, %d of them have a record", total, records.Load()-surplus.Load())
	}
	if most := int64(kills * callers); surplus.Load() > most {
		t.Errorf("%d surplus records, want at most the %d calls that were in flight at the kills", surplus.Load(), most)
	}
	if total < kills {
		t.Errorf("only %d calls in %d kills, want at least one call per kill", total, kills)
	}
}

// arrivals is an upstream that counts calls by their arguments.
type arrivals struct {
	mu sync.Mutex // mu protects the fields below.
	m  map[string]int
}

func (a *arrivals) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return // Reading the body fails if the node was killed while sending it.
	}
	var m struct {
		ID     json.RawMessage
		Method string
		Params struct{ Arguments json.RawMessage }
	}
	if json.Unmarshal(body, &m) != nil {
		return
	}
	if m.Method == "tools/call" {
		a.mu.Lock()
		a.m[digest(m.Params.Arguments)]++
		a.mu.Unlock()
	}
	w.Header().Set("Content-Type", "application/json")
	_, _ = fmt.Fprintf(w, `{"jsonrpc":"2.0","id":%s,"result":{"resultType":"complete","supportedVersions":["2026-07-28"],`+
		`"capabilities":{"tools":{}},"content":[]}}`, m.ID)
}

func digest(arguments []byte) string {
	sum := sha256.Sum256(arguments)
	return hex.EncodeToString(sum[:])
}

func (a *arrivals) times(digest string) int {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.m[digest]
}

func (a *arrivals) total() (calls, twice int) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, times := range a.m {
		if times > 1 {
			twice++
		}
	}
	return len(a.m), twice
}

// singleNode is a single-node cluster.
type singleNode struct {
	t       *testing.T
	dir     string
	node    testnode.Node
	token   string
	callers int
	random  *rand.Rand
	process *process
	web     *http.Transport
	made    atomic.Int64
	answers atomic.Int64
}

func (n *singleNode) open(program, upstream string) error {
	if err := os.MkdirAll(n.dir, 0o700); err != nil {
		return err
	}
	n.node = testnode.OnLoopback(filepath.Join(n.dir, "d"))
	network, err := newProxies(0)
	if err != nil {
		return err
	}
	n.process = &process{
		name: n.dir, program: program, first: n.node.Args("start", "--bootstrap"), again: n.node.Args("start"), network: network,
		logPath: n.dir + ".log", findings: NewFindings(),
	}
	n.t.Cleanup(func() {
		if err := n.process.close(); err != nil {
			n.t.Error(err)
		}
	})
	if err := n.process.start(); err != nil {
		return err
	}
	if err := n.trust(); err != nil {
		return err
	}
	return n.configure(upstream)
}

// trust waits until the node is ready, and creates an HTTP transport that trusts the node's CA.
func (n *singleNode) trust() error {
	roots, err := n.node.AwaitReady(n.t.Context())
	if err != nil {
		return fmt.Errorf("the node does not start: %w: %s", err, n.process.lastLogLine())
	}
	n.web = &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}, ForceAttemptHTTP2: true}
	n.t.Cleanup(n.web.CloseIdleConnections)
	return nil
}

func (n *singleNode) configure(upstream string) error {
	owner, err := n.node.AdminToken()
	if err != nil {
		return err
	}
	const head = `{"apiVersion":"sallyport/v1","kind":%q,"metadata":{"name":%q},"spec":%s}`
	for _, r := range []struct{ method, path, body string }{
		{http.MethodPut, "/v1/upstreams/u", fmt.Sprintf(head, "Upstream", "u", `{"url":"`+upstream+`"}`)},
		{http.MethodPut, "/v1/agents/A", fmt.Sprintf(head, "Agent", "A", `{}`)},
		{http.MethodPut, "/v1/policies/all", fmt.Sprintf(head, "Policy", "all", `{"cedar":"permit (principal, action, resource);"}`)},
		{http.MethodPost, "/v1/tokens", `{"agent":"A"}`},
	} {
		answer, err := n.ask(r.method, r.path, owner, r.body, nil)
		if err != nil {
			return fmt.Errorf("%s %s: %w", r.method, r.path, err)
		}
		var issued struct{ Token string }
		// The error is ignored, because only the last response, from POST /v1/tokens, has to contain a token.
		_ = json.Unmarshal(answer, &issued)
		n.token = issued.Token
	}
	if n.token == "" {
		return fmt.Errorf("no token was issued")
	}
	return nil
}

func (n *singleNode) ask(method, path, token, body string, header http.Header) ([]byte, error) {
	r, err := http.NewRequestWithContext(n.t.Context(), method, n.node.URL()+path, strings.NewReader(body))
	if err != nil {
		return nil, err
	}
	r.GetBody = nil // This keeps net/http from resending the request.
	r.Header = http.Header{
		"Content-Type": {"application/json"}, "Accept": {"application/json, text/event-stream"}, "Authorization": {"Bearer " + token},
	}
	for name, values := range header {
		r.Header[name] = values
	}
	resp, err := n.web.RoundTrip(r)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	answer, err := io.ReadAll(resp.Body)
	if err == nil && resp.StatusCode >= http.StatusBadRequest {
		err = fmt.Errorf("status %d: %s", resp.StatusCode, answer)
	}
	return answer, err
}

// callAndKill starts concurrent tool calls, kills the node at a random moment while they run, and restarts it.
func (n *singleNode) callAndKill() error {
	stop, before := make(chan struct{}), n.answers.Load()
	var calling sync.WaitGroup
	for range n.callers {
		calling.Go(func() {
			for {
				select {
				case <-stop:
					return
				default:
				}
				body := fmt.Sprintf(`{"jsonrpc":"2.0","id":1,"method":"tools/call","params":{"name":"t","arguments":{"call":"%s %d"},`+
					`"_meta":{"io.modelcontextprotocol/protocolVersion":"2026-07-28","io.modelcontextprotocol/clientCapabilities":{}}}}`, n.dir,
					n.made.Add(1))
				if _, err := n.ask(http.MethodPost, "/mcp/u", n.token, body, http.Header{
					"Mcp-Protocol-Version": {"2026-07-28"}, "Mcp-Method": {"tools/call"}, "Mcp-Name": {"t"},
				}); err != nil {
					time.Sleep(time.Millisecond) // Calls fail while the node is down. The pause avoids a busy loop.
					continue
				}
				n.answers.Add(1)
			}
		})
	}
	defer func() { close(stop); calling.Wait() }()
	for deadline := time.Now().Add(time.Minute); n.answers.Load() == before; time.Sleep(time.Millisecond) {
		if time.Now().After(deadline) {
			return fmt.Errorf("no call gets an answer: %s", n.process.lastLogLine())
		}
	}
	time.Sleep(time.Duration(n.random.IntN(int(100 * time.Millisecond))))
	if err := n.process.kill(); err != nil {
		return err
	}
	return n.process.start()
}

// countAuditRecords counts the audit records of each call.
func (n *singleNode) countAuditRecords() (map[string]int, error) {
	if err := n.process.kill(); err != nil {
		return nil, err
	}
	text, err := testnode.ReadAuditLog(filepath.Join(n.dir, "d"))
	if err != nil {
		return nil, err
	}
	used := map[string]int{}
	for line := range bytes.Lines(text) {
		var r struct{ Kind, Method, Decision, ArgumentsSHA256 string }
		if json.Unmarshal(line, &r) == nil && r.Kind == "use" && r.Method == "tools/call" && r.Decision == "allowed" {
			used[r.ArgumentsSHA256]++
		}
	}
	return used, nil
}

func (n *singleNode) judge(arrived *arrivals, used map[string]int) {
	for digest, times := range used {
		if times != 1 {
			n.t.Errorf("a call that reached the upstream %d times has %d records, want 1", arrived.times(digest), times)
		}
	}
}
