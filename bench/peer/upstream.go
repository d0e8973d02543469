package peer

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/sallyport-gateway/sallyport/bench/corpus"
	"github.com/sallyport-gateway/sallyport/internal/retry"
)

// Upstream starts a cheap MCP server for the revisions 2026-07-28 and 2025-11-25. It has four tools. "result" returns corpus.Result for the
// arguments shape and bytes, and "echo" returns 400 bytes. Both take a Framing as the argument framing. "large" returns as many bytes as
// its argument bytes says. "stream" sends `events` notifications, `every` milliseconds apart, before its result.
func Upstream(transport Transport) (*Server, error) {
	return spawn("upstream", "upstream", string(transport))
}

// Transport is how an upstream is reached.
type Transport string

// The transports.
const (
	Plain    Transport = ""
	TLS      Transport = "TLS upstream"
	TLSHTTP1 Transport = "TLS upstream without HTTP/2"
)

// Framing is how the upstream sends a result.
type Framing string

// The framings.
const (
	WithLength Framing = ""       // JSON with a Content-Length
	InChunks   Framing = "chunks" // JSON of unannounced length
	AsEvent    Framing = "event"  // an event stream with one event
)

func serveUpstream(_ context.Context, args []string) (hello, error) {
	return listenAsUpstream(new(upstream), args)
}

// listenAsUpstream serves h over the Transport that args name.
func listenAsUpstream(h http.Handler, args []string) (hello, error) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return hello{}, err
	}
	server := &http.Server{
		Handler: h, ReadHeaderTimeout: time.Minute, ErrorLog: slog.NewLogLogger(slog.DiscardHandler, slog.LevelInfo),
	}
	if len(args) == 0 || Transport(args[0]) == Plain {
		go func() { _ = server.Serve(ln) }() // runs until the process exits
		return hello{URL: "http://" + ln.Addr().String() + "/mcp"}, nil
	}
	ca, config, err := certificate()
	if err != nil {
		return hello{}, err
	}
	server.TLSConfig, server.Protocols = config, new(http.Protocols)
	server.Protocols.SetHTTP1(true)
	server.Protocols.SetHTTP2(Transport(args[0]) == TLS)
	go func() { _ = server.ServeTLS(ln, "", "") }() // runs until the process exits
	return hello{URL: "https://" + ln.Addr().String() + "/mcp", CA: ca.CertPEM()}, nil
}

const initializeResult = `{"protocolVersion":"2025-11-25","capabilities":{"tools":{}},"serverInfo":{"name":"bench","version":"1"}}`

// listedTools is the length of the upstream's list.
const listedTools = 51

const echoed = 320 // bytes of text, which make the whole response 400 bytes

var echo = strings.Repeat("x", echoed)

// member finds a value in a JSON message without parsing it, so that the upstream takes little CPU from the system under test.
func member(body []byte, name string) string {
	_, rest, ok := bytes.Cut(body, []byte(`"`+name+`":`))
	if !ok {
		return ""
	}
	end := bytes.IndexAny(rest, ",}")
	if end < 0 {
		return ""
	}
	return string(bytes.TrimSpace(rest[:end]))
}

func number(body []byte, name string) int {
	n, _ := strconv.Atoi(member(body, name)) // 0 if the member is absent
	return n
}

type upstream struct {
	results sync.Map // the results that have been built, by shape and size
}

func (u *upstream) result(request []byte) []byte {
	shape, size := strings.Trim(member(request, "shape"), `"`), number(request, "bytes")
	key := shape + strconv.Itoa(size)
	result, ok := u.results.Load(key)
	if !ok {
		result, _ = u.results.LoadOrStore(key, corpus.Result(shape, size))
	}
	return result.([]byte)
}

// chunkSize is the size in which results of unannounced length are sent.
const chunkSize = 64 << 10

// respond sends a result in the framing that the request asks for.
func respond(w http.ResponseWriter, request, result []byte) {
	before, after := `{"jsonrpc":"2.0","id":`+member(request, "id")+`,"result":`, "}"
	framing, rc := Framing(strings.Trim(member(request, "framing"), `"`)), http.NewResponseController(w)
	if framing == AsEvent {
		w.Header().Set("Content-Type", "text/event-stream")
		before, after = "event: message\ndata: "+before, after+"\n\n"
		if rc.Flush() != nil { // servers open the stream before they run the tool
			return
		}
	}
	message := slices.Concat([]byte(before), result, []byte(after))
	if framing == WithLength {
		w.Header().Set("Content-Length", strconv.Itoa(len(message)))
		_, _ = w.Write(message) // the client may have disconnected
		return
	}
	for chunk := range slices.Chunk(message, chunkSize) {
		if _, err := w.Write(chunk); err != nil || rc.Flush() != nil {
			return
		}
	}
}

func (u *upstream) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return
	}
	id, tool := member(body, "id"), member(body, "name")
	h := w.Header()
	h["Content-Type"] = []string{"application/json"}
	result := `{"resultType":"complete","content":[{"type":"text","text":"` + echo + `"}]}`
	switch member(body, "method") {
	case `"server/discover"`:
		result = `{"resultType":"complete","supportedVersions":["2026-07-28"],"capabilities":{"tools":{}},"ttlMs":60000,"cacheScope":"public"}`
	case `"initialize"`:
		h.Set("Mcp-Session-Id", "bench")
		result = initializeResult
	case `"notifications/initialized"`, `"notifications/cancelled"`, `"notifications/roots/list_changed"`:
		w.WriteHeader(http.StatusAccepted)
		return
	case `"tools/list"`:
		var tools []string
		for i := range listedTools - 1 {
			tools = append(tools, fmt.Sprintf(`{"name":"tool%d","description":"%s","inputSchema":{"type":"object"}}`, i, echo[:200]))
		}
		tools = append(tools, `{"name":"echo","inputSchema":{"type":"object"}}`)
		result = `{"resultType":"complete","ttlMs":0,"cacheScope":"private","tools":[` + strings.Join(tools, ",") + `]}`
	case `"tools/call"`:
		switch tool {
		case `"result"`:
			respond(w, body, u.result(body))
			return
		case `"large"`:
			large(w, id, number(body, "bytes"))
			return
		case `"stream"`:
			stream(w, r, id, number(body, "events"), time.Duration(number(body, "every"))*time.Millisecond)
			return
		}
	}
	respond(w, body, []byte(result))
}

func large(w io.Writer, id string, n int) {
	chunk := []byte(strings.Repeat("x", 64<<10))
	_, _ = io.WriteString(w, `{"jsonrpc":"2.0","id":`+id+`,"result":{"resultType":"complete","content":[{"type":"text","text":"`)
	for ; n > 0; n -= len(chunk) {
		if _, err := w.Write(chunk[:min(n, len(chunk))]); err != nil {
			return
		}
	}
	_, _ = io.WriteString(w, `"}]}}`)
}

func stream(w http.ResponseWriter, r *http.Request, id string, events int, every time.Duration) {
	w.Header()["Content-Type"] = []string{"text/event-stream"}
	rc := http.NewResponseController(w)
	for range events {
		if _, err := io.WriteString(w, `data: {"jsonrpc":"2.0","method":"notifications/message","params":{"level":"info","data":"`+echo[:100]+
			"\"}}\n\n"); err != nil || rc.Flush() != nil {
			return
		}
		if every > 0 {
			if retry.Sleep(r.Context(), every) != nil {
				return
			}
		}
	}
	_, _ = io.WriteString(w, `data: {"jsonrpc":"2.0","id":`+id+`,"result":{"resultType":"complete","content":[]}}`+"\n\n")
}
