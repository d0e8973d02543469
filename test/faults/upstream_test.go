//go:build faults

package faults

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"time"
)

// upstream is an MCP server (revision 2026-07-28) that records which calls reach it. Its tool "note" responds at once, "pay" responds after
// payTime, and "watch" streams events until the caller disconnects.
type upstream struct {
	oracle   *Oracle
	clock    clock
	findings *Findings
	accepts  func(http.Header) bool // accepts checks the credentials of a request.
	key      string                 // key is the API key that startUpstream configures.
	server   *http.Server
	url      string
	ended    chan error
}

const (
	upstreamKeyHeader = "X-Api-Key"
	watchEvery        = 200 * time.Millisecond
)

func startUpstream(host string, o *Oracle, clk clock, f *Findings) (*upstream, error) {
	l, err := net.Listen("tcp", net.JoinHostPort(host, "0"))
	if err != nil {
		return nil, err
	}
	u := &upstream{
		oracle: o, clock: clk, findings: f, key: newRequestID(), url: "http://" + l.Addr().String() + "/mcp", ended: make(chan error, 1),
	}
	u.accepts = func(h http.Header) bool { return h.Get(upstreamKeyHeader) == u.key && h.Get("Authorization") == "" }
	u.server = &http.Server{Handler: u, ReadHeaderTimeout: 10 * time.Second}
	go func() { u.ended <- u.server.Serve(l) }()
	return u, nil
}

func (u *upstream) close() error {
	err := u.server.Close()
	if ended := <-u.ended; !errors.Is(ended, http.ErrServerClosed) {
		err = errors.Join(err, ended)
	}
	return err
}

// message holds the fields of a JSON-RPC request that the test reads.
type message struct {
	ID     json.RawMessage
	Method string
	Params struct {
		Name      string
		Arguments struct{ Call string }
	}
}

func (u *upstream) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	at := u.clock.now()
	body, err := io.ReadAll(io.LimitReader(r.Body, 1<<20))
	if err != nil {
		return // Reading the body fails if the node was killed while sending it.
	}
	var m message
	if err := json.Unmarshal(body, &m); err != nil {
		u.findings.Add("upstream got nonsense", "%q: %v", body, err)
		return
	}
	if !u.accepts(r.Header) {
		u.findings.Add("wrong credential at the upstream", "%s with %q and %q", m.Method, r.Header[upstreamKeyHeader], r.Header["Authorization"])
	}
	if m.Method == "tools/call" {
		u.oracle.Arrived(m.Params.Arguments.Call, at)
		switch m.Params.Name {
		case "pay":
			wait(r.Context(), payTime)
		case "watch":
			u.watch(w, r)
			return
		}
	}
	result := `{"resultType":"complete","content":[{"type":"text","text":"noted"}]}`
	switch m.Method {
	case "server/discover":
		result = `{"resultType":"complete","supportedVersions":["2026-07-28"],"capabilities":{"tools":{}}}`
	case "tools/list":
		const tool = `{"name":%q,"inputSchema":{"type":"object","properties":{"call":{"type":"string"}}}}`
		result = fmt.Sprintf(`{"resultType":"complete","tools":[`+tool+`,`+tool+`,`+tool+`]}`, "note", "pay", "watch")
	}
	w.Header().Set("Content-Type", "application/json")
	_, _ = fmt.Fprintf(w, `{"jsonrpc":"2.0","id":%s,"result":%s}`, m.ID, result)
}

// watch streams events, each of which contains its sending time.
func (u *upstream) watch(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Content-Type", "text/event-stream")
	rc := http.NewResponseController(w)
	tick := time.NewTicker(watchEvery)
	defer tick.Stop()
	for {
		_, err := fmt.Fprintf(
			w, "data: {\"jsonrpc\":\"2.0\",\"method\":\"notifications/message\",\"params\":{\"level\":\"info\",\"data\":{\"sent\":%d}}}\n\n",
			u.clock.now(),
		)
		if err != nil || rc.Flush() != nil {
			return
		}
		select {
		case <-tick.C:
		case <-r.Context().Done():
			return
		}
	}
}
