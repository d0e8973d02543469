//go:build kubernetes && linux

package kubernetes

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"net/http"
	"os"
	"strings"
	"sync"
	"testing"
	"time"
)

const greetAda = `{"jsonrpc": "2.0", "id": 1, "method": "tools/call", "params": {"name": "greet", "arguments": {"name": "Ada"}, "_meta": {
	"io.modelcontextprotocol/protocolVersion": "2026-07-28", "io.modelcontextprotocol/clientCapabilities": {}}}}`

// load keeps calling the tool "greet" through the gateway's Kubernetes Service. It never retries, so every failed call is recorded.
type load struct {
	done    chan struct{}
	callers sync.WaitGroup

	mu       sync.Mutex // mu protects the fields below.
	calls    int
	failures []string
}

// startLoad starts four callers, each with at most ten calls a second. Two keep their connection, and two connect for every call.
func startLoad(t *testing.T) (stop func() *load) {
	l := &load{done: make(chan struct{})}
	for i := range 4 {
		caller := newAgent(t, i%2 == 1)
		l.callers.Go(func() { l.run(caller) })
	}
	stop = sync.OnceValue(func() *load {
		close(l.done)
		l.callers.Wait()
		return l
	})
	t.Cleanup(func() { stop() })
	return stop
}

func (l *load) run(caller agent) {
	defer caller.client.CloseIdleConnections()
	for {
		select {
		case <-l.done:
			return
		case <-time.After(100 * time.Millisecond):
		}
		_, err := caller.greet("greeter")
		l.mu.Lock()
		l.calls++
		if err != nil {
			l.failures = append(l.failures, fmt.Sprint(time.Now().UTC().Format(time.TimeOnly), " ", err))
		}
		l.mu.Unlock()
	}
}

// agent is a modern MCP client of the gateway's Kubernetes Service.
type agent struct {
	url    string
	client *http.Client
	token  string
}

func newAgent(t *testing.T, keepAlive bool) agent {
	ca, err := os.ReadFile(caFile)
	check(t, err)
	token, err := os.ReadFile(agentTokenFile)
	check(t, err)
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(ca)
	transport := &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}, ForceAttemptHTTP2: true, DisableKeepAlives: !keepAlive}
	return agent{url: gatewayURL, client: &http.Client{Transport: transport, Timeout: time.Minute}, token: string(token)}
}

func (a agent) greet(upstream string) (response string, err error) {
	req, err := http.NewRequest(http.MethodPost, a.url+"/mcp/"+upstream, strings.NewReader(greetAda))
	if err != nil {
		return "", err
	}
	req.Header = http.Header{
		"Authorization": {"Bearer " + a.token}, "Content-Type": {"application/json"}, "Accept": {"application/json, text/event-stream"},
		"Mcp-Protocol-Version": {"2026-07-28"}, "Mcp-Method": {"tools/call"}, "Mcp-Name": {"greet"},
	}
	resp, err := a.client.Do(req)
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err == nil && !strings.Contains(string(body), "hello Ada") {
		return "", fmt.Errorf("%s: %s", resp.Status, body)
	}
	return string(body), err
}
