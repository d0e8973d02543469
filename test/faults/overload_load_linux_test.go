//go:build faults

package faults

import (
	"bytes"
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/quic-go/quic-go"
	"github.com/quic-go/quic-go/http3"
)

const callsPerConnection = 200

// overload describes a burst of identical tool calls by one agent.
type overload struct {
	name, agent, path        string
	calls                    int
	uploadBytes, resultBytes int
	isUnread                 bool
	toolTime                 time.Duration
	perSecond                int // If perSecond is zero, all calls start at once.
	// awaitedStatus extends the load until the node's status contains this text, so that a slow machine also reaches the node's limit.
	awaitedStatus string
}

// startOf returns how long after the first call the call with the given number begins.
func (l overload) startOf(call int) time.Duration {
	if l.perSecond == 0 {
		return 0
	}
	return time.Duration(call) * time.Second / time.Duration(l.perSecond)
}

var (
	requestID  = regexp.MustCompile(`"id":("[^"]*"|\d+)`)
	resultSize = regexp.MustCompile(`"bytes":(\d+)`)
	toolTime   = regexp.MustCompile(`"time":"(\w+)"`)
)

// startBigUpstream starts an HTTP/2 upstream whose tool returns as many bytes as it is asked for, and returns the upstream's spec.
func (r *overloadRun) startBigUpstream() object {
	host := r.cluster.Network.Host()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	r.must(err)
	template := &x509.Certificate{IPAddresses: []net.IP{net.ParseIP(host)}, NotAfter: time.Now().Add(time.Hour)}
	certificate, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	r.must(err)
	l, err := net.Listen("tcp", net.JoinHostPort(host, "0"))
	r.must(err)
	filler := bytes.Repeat([]byte(strings.Repeat("an ordinary line; ", 54)+"ask ada@example.com "), 6000)
	server := &http.Server{
		ReadHeaderTimeout: time.Minute, ErrorLog: log.New(io.Discard, "", 0), HTTP2: &http.HTTP2Config{MaxConcurrentStreams: 1000},
		TLSConfig: &tls.Config{Certificates: []tls.Certificate{{Certificate: [][]byte{certificate}, PrivateKey: key}}},
		Handler:   http.HandlerFunc(func(w http.ResponseWriter, in *http.Request) { r.serveBig(w, in, filler) }),
	}
	go func() { _ = server.ServeTLS(l, "", "") }()
	r.t.Cleanup(func() { _ = server.Close() })
	return object{
		"url": "https://" + l.Addr().String() + "/mcp", "caCert": string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: certificate})),
	}
}

func (r *overloadRun) serveBig(w http.ResponseWriter, in *http.Request, filler []byte) {
	r.running.Add(1)
	defer r.running.Add(-1)
	start, _ := io.ReadAll(io.LimitReader(in.Body, 1000))
	if rest, _ := io.Copy(io.Discard, in.Body); rest > 0 {
		wait(in.Context(), time.Second) // The delay keeps the upload in the node's memory for a while.
	}
	id, size := requestID.FindSubmatch(start), 0
	if id == nil {
		return // The request id is missing if the node cancelled the call before sending the body.
	}
	if found := resultSize.FindSubmatch(start); found != nil {
		size, _ = strconv.Atoi(string(found[1]))
	}
	if found := toolTime.FindSubmatch(start); found != nil {
		d, _ := time.ParseDuration(string(found[1]))
		wait(in.Context(), d)
	}
	w.Header().Set("Content-Type", "application/json")
	_, _ = fmt.Fprintf(w, `{"jsonrpc":"2.0","id":%s,"result":{"resultType":"complete","supportedVersions":["2026-07-28"],`+
		`"capabilities":{"tools":{}},"tools":[],"content":[{"type":"text","text":"`, id[1])
	_, _ = w.Write(filler[:size])
	_, _ = io.WriteString(w, `"}]}}`)
}

// connect returns a client with a connection of its own. Its flow-control windows are small, so that results which the client does not read
// stay in the node's memory.
func (r *overloadRun) connect(protocol string) (client http.RoundTripper, closeClient func()) {
	const window = 128 << 10
	trust := &tls.Config{RootCAs: r.cluster.Nodes[r.target].web.TLSClientConfig.RootCAs}
	if protocol == "HTTP/3" {
		h3 := &http3.Transport{TLSClientConfig: trust, DisableCompression: true, QUICConfig: &quic.Config{
			InitialStreamReceiveWindow: window, MaxStreamReceiveWindow: window, HandshakeIdleTimeout: time.Minute,
			InitialConnectionReceiveWindow: window * callsPerConnection, MaxConnectionReceiveWindow: window * callsPerConnection,
		}}
		return h3, func() { _ = h3.Close() }
	}
	h2 := &http.Transport{
		TLSClientConfig: trust, DisableCompression: true, ForceAttemptHTTP2: true, MaxConnsPerHost: 1,
		HTTP2: &http.HTTP2Config{MaxReceiveBufferPerStream: window, StrictMaxConcurrentRequests: true},
	}
	return h2, h2.CloseIdleConnections
}

// newCall returns a function that makes one tool call as l describes it, and returns a label for the outcome, such as "ok" or "503".
func (r *overloadRun) newCall(l overload) func(context.Context, http.RoundTripper) string {
	tool := "get"
	if l.path == "/mcp" {
		tool = "big__get"
	}
	body := fmt.Appendf(nil, `{"jsonrpc":"2.0","id":1,"method":"tools/call","params":{"name":%q,"arguments":{"bytes":%d,"time":%q,"file":%q},`+
		`"_meta":{"io.modelcontextprotocol/protocolVersion":"2026-07-28","io.modelcontextprotocol/clientCapabilities":{}}}}`,
		tool, l.resultBytes, l.toolTime, strings.Repeat("x", l.uploadBytes))
	return func(ctx context.Context, client http.RoundTripper) string {
		request, _ := http.NewRequestWithContext(ctx, http.MethodPost, r.cluster.Nodes[r.target].URL+l.path, bytes.NewReader(body))
		request.Header = http.Header{
			"Authorization": {"Bearer " + r.tokens[l.agent]}, "Content-Type": {"application/json"},
			"Accept": {"application/json, text/event-stream"}, "Mcp-Protocol-Version": {"2026-07-28"}, "Mcp-Method": {"tools/call"},
			"Mcp-Name": {tool},
		}
		resp, err := client.RoundTrip(request)
		var start []byte
		if err == nil {
			defer resp.Body.Close()
			start, err = io.ReadAll(io.LimitReader(resp.Body, 500))
		}
		if err == nil && l.isUnread && bytes.Contains(start, []byte(`"result"`)) {
			<-ctx.Done()
			return "unread"
		}
		if err == nil {
			_, err = io.Copy(io.Discard, resp.Body)
		}
		switch {
		case err != nil && ctx.Err() != nil:
			return "unfinished"
		case err != nil:
			return "unexpected: " + err.Error()
		case resp.StatusCode != http.StatusOK && resp.Header.Get("Retry-After") != "":
			return strconv.Itoa(resp.StatusCode)
		case bytes.Contains(start, []byte(`"result"`)):
			return "ok"
		case bytes.Contains(start, []byte("dropped the result")):
			return "dropped"
		}
		return "unexpected: " + string(start)
	}
}

// send makes all the calls that l describes, and counts them by outcome.
func (r *overloadRun) send(ctx context.Context, l overload, protocol string) (outcomes map[string]int) {
	outcomes = map[string]int{}
	call := r.newCall(l)
	var mu sync.Mutex
	var calls sync.WaitGroup
	for left := l.calls; left > 0; left -= callsPerConnection {
		client, closeClient := r.connect(protocol)
		defer closeClient()
		for i := range min(left, callsPerConnection) {
			calls.Go(func() {
				wait(ctx, l.startOf(l.calls-left+i))
				outcome := call(ctx, client)
				mu.Lock()
				defer mu.Unlock()
				outcomes[outcome]++
			})
		}
	}
	calls.Wait()
	return outcomes
}
