//go:build interop

package interop

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/testing/testnode"
)

// edgeRoundTrip is the simulated round-trip time between the edge node and the voter. It far exceeds the delays of a busy machine, so
// dividing a duration by it gives the number of round trips.
const edgeRoundTrip = 600 * time.Millisecond

// delayed starts a UDP relay to target that delays each packet by half of edgeRoundTrip, and returns the relay's address.
func delayed(t *testing.T, target string) string {
	listen := func() net.PacketConn {
		conn, err := net.ListenPacket("udp", "127.0.0.1:0")
		if err != nil {
			panic(err)
		}
		go func() {
			<-t.Context().Done()
			_ = conn.Close()
		}()
		return conn
	}
	// relay reads packets from a socket, and forwards them in order after the delay. The function route chooses each packet's destination.
	relay := func(from net.PacketConn, route func(sender net.Addr) (net.PacketConn, net.Addr)) {
		queue := make(chan func(), 1<<16)
		defer close(queue)
		go func() {
			for send := range queue {
				send()
			}
		}()
		for {
			packet := make([]byte, 2048)
			n, sender, err := from.ReadFrom(packet)
			if err != nil {
				return
			}
			via, to := route(sender)
			due := time.Now().Add(edgeRoundTrip / 2)
			queue <- func() {
				time.Sleep(time.Until(due))
				_, _ = via.WriteTo(packet[:n], to) // A write error is ignored, because QUIC retransmits lost packets.
			}
		}
	}
	to, err := net.ResolveUDPAddr("udp", target)
	if err != nil {
		t.Fatal(err)
	}
	front, backs := listen(), map[string]net.PacketConn{}
	go relay(front, func(sender net.Addr) (net.PacketConn, net.Addr) {
		if backs[sender.String()] == nil {
			backs[sender.String()] = listen()
			go relay(backs[sender.String()], func(net.Addr) (net.PacketConn, net.Addr) { return front, sender })
		}
		return backs[sender.String()], to
	})
	return front.LocalAddr().String()
}

// distantResources is a YAML template. Its arguments are a number that makes the names unique for each measurement, and the URLs of the
// MCP server, the OAuth token endpoint and the voter.
const distantResources = `
{apiVersion: sallyport/v1, kind: Cluster, metadata: {name: default}, spec: {publicURL: %[4]q}}
---
{apiVersion: sallyport/v1, kind: Policy, metadata: {name: all}, spec: {cedar: "permit (principal, action, resource);"}}
---
{apiVersion: sallyport/v1, kind: Agent, metadata: {name: capped%[1]d}, spec: {limits: {perDay: 150}}}
---
{apiVersion: sallyport/v1, kind: Upstream, metadata: {name: confined}, spec: {url: %[2]q, regions: [eu]}}
---
{apiVersion: sallyport/v1, kind: Upstream, metadata: {name: asserted%[1]d}, spec: {url: %[2]q, credential: {grant: assertion}}}
---
apiVersion: sallyport/v1
kind: Upstream
metadata: {name: oauth%[1]d}
spec: {url: %[2]q, credential: {grant: client_credentials, tokenURL: %[3]q, clientID: gateway, clientSecret: made-up-secret}}
`

// The test measures how many round trips to a voter each operation at an edge node needs, for the figures in docs/reference/cluster.md. It
// is sensitive to timing, so it runs only with ROUND_TRIPS=1.
func TestMeasureRoundTripsPerOperationAtADistantEdge(t *testing.T) {
	if os.Getenv("ROUND_TRIPS") == "" {
		t.Skip("set ROUND_TRIPS=1 to measure")
	}
	launch := func(verb, region string, args ...string) (_ *node, address string) {
		listen := testnode.FreeAddr()
		address = delayed(t, listen)
		flags := []string{"--preset", "many-regions", "--region", region, "--cluster-listen", listen, "--cluster-advertise", address}
		return launchNode(t, verb, append(flags, args...)...), address
	}
	echo := startEcho(t)
	tokens := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprint(w, `{"access_token":"made-up-access-token","token_type":"Bearer","expires_in":3600}`)
	}))
	defer tokens.Close()
	voter, address := launch("start", "eu", "--bootstrap")
	voter.readAdmin(t)
	voter.serve(t, echo)
	voter.issue(t)
	edge, _ := launch("join", "ap", "--token", strings.TrimSpace(voter.sallyport(t, "node", "token", "create", "--role", "edge")), address)

	client := edge.client()
	client.Transport.(*http.Transport).ForceAttemptHTTP2 = true
	send := func(method, path, token, body, want string, header http.Header) {
		r, _ := http.NewRequestWithContext(t.Context(), method, edge.url+path, strings.NewReader(body))
		r.Header = header
		r.Header.Set("Authorization", "Bearer "+token)
		r.Header.Set("Content-Type", "application/json")
		resp, err := client.Do(r)
		if err != nil {
			t.Error(err)
			return
		}
		defer resp.Body.Close()
		if got, _ := io.ReadAll(resp.Body); !strings.Contains(string(got), want) {
			t.Errorf("%s %s got %s, want %s in it", method, path, got, want)
		}
	}
	ask := func(path, token, method, params, want string) {
		header := http.Header{"Accept": {"application/json, text/event-stream"}, "Mcp-Protocol-Version": {string(modern)}, "Mcp-Method": {method}}
		if method == "tools/call" {
			header.Set("Mcp-Name", "echo")
		}
		meta := `"_meta":{"io.modelcontextprotocol/protocolVersion":"2026-07-28","io.modelcontextprotocol/clientCapabilities":{}}`
		send(http.MethodPost, path, token, `{"jsonrpc":"2.0","id":1,"method":"`+method+`","params":{`+params+meta+`}}`, want, header)
	}
	call := func(upstream, token string) {
		ask("/mcp/"+upstream, token, "tools/call", `"name":"echo","arguments":{"text":""},`, digest(""))
	}
	burst := func(n int, token string) {
		var calls sync.WaitGroup
		for range n {
			calls.Go(func() { call("everything", token) })
		}
		calls.Wait()
	}
	issue := func(agent string) string {
		return strings.TrimSpace(voter.sallyport(t, "token", "issue", "--agent", agent))
	}

	var operations []string
	samples := map[string][]float64{}
	measure := func(operation string, run func()) {
		began := time.Now()
		run()
		if samples[operation] == nil {
			operations = append(operations, operation)
		}
		samples[operation] = append(samples[operation], float64(time.Since(began))/float64(edgeRoundTrip))
	}
	for i := range 5 {
		voter.sallyport(t, "apply", "-f", writeTemp(t, "resources.yaml", fmt.Sprintf(distantResources, i, echo, tokens.URL, voter.url)))
		agent := fmt.Sprint("capped", i)
		capped := issue(agent)
		// These warm-up requests are not measured. They wait until the edge node has the new configuration, and make it open its connections.
		ask("/mcp/confined", capped, "tools/list", "", "echo")
		ask("/mcp/everything", capped, "tools/list", "", "echo")
		unknown, _, _ := crypto.NewToken(crypto.GatewayToken)
		measure("call", func() { call("everything", voter.token) })
		measure("forwarded call", func() { call("confined", voter.token) })
		measure("list at /mcp with a confined upstream", func() {
			ask("/mcp?upstreams=confined,everything", capped, "tools/list", "", "confined__echo")
		})
		measure("call with an unknown token", func() { ask("/mcp", unknown.ExposeString(), "tools/list", "", "unauthorized") })
		measure("first call with an assertion", func() { call(fmt.Sprint("asserted", i), voter.token) })
		measure("call that needs a new access token", func() { call(fmt.Sprint("oauth", i), voter.token) })
		measure("call under a small daily cap", func() { call("everything", capped) })
		measure("40 calls under a small daily cap", func() { burst(40, capped) })
		fresh := issue("ConformanceAgent")
		measure("200 calls with a new token", func() { burst(200, fresh) })
		measure("admin read", func() { send(http.MethodGet, "/v1/agents/"+agent, voter.admin, "", agent, http.Header{}) })
		measure("admin write", func() {
			document := `{"apiVersion":"sallyport/v1","kind":"Agent","metadata":{"name":"` + agent + `"},"spec":{}}`
			send(http.MethodPut, "/v1/agents/"+agent, voter.admin, document, `"kind":"Agent"`, http.Header{})
		})
		measure("OAuth request", func() { send(http.MethodPost, "/oauth/token", "", "", "", http.Header{}) })
	}
	for _, operation := range operations {
		sorted := slices.Sorted(slices.Values(samples[operation]))
		t.Logf("%-40s %.1f round trips (%.1f to %.1f)", operation, sorted[len(sorted)/2], sorted[0], sorted[len(sorted)-1])
	}
}
