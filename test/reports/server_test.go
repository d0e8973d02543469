package reports

import (
	"encoding/json"
	"fmt"
	"net/http"
	"sync/atomic"
	"time"
)

// Every server has these tools. The policy denies toolDenied, and toolFaulty reports an error of its own.
const toolWorking, toolFaulty, toolDenied = "find", "divide", "refund"

// mcpServer is an upstream whose calls all take the same time.
type mcpServer struct {
	name, address string
	latency       time.Duration
	network       *network
	http          *http.Server
	refusal       atomic.Int32 // the status of all responses, or 0
}

// addServer starts a server, and declares it with the given further members of its spec.
func (c *cluster) addServer(name string, latency time.Duration, spec ...string) *mcpServer {
	s := &mcpServer{name: name, address: fmt.Sprint("127.0.0.1:", 22100+len(c.servers)), latency: latency, network: c.network}
	s.http = s.network.Serve(s.address, s)
	c.t.Cleanup(s.stop)
	c.servers = append(c.servers, s)
	c.nodes[0].apply("Upstream", name, append(spec, "url: 'http://"+s.address+"/mcp'")...)
	time.Sleep(time.Second) // lets the other nodes learn of the server
	return s
}

// stop breaks the server's connections, and refuses new ones.
func (s *mcpServer) stop() { _ = s.http.Close() }

// restart repairs the server.
func (s *mcpServer) restart() {
	s.stop()
	s.refusal.Store(0)
	s.http = s.network.Serve(s.address, s)
}

// overload answers all further requests with status 503.
func (s *mcpServer) overload() { s.refusal.Store(http.StatusServiceUnavailable) }

func (s *mcpServer) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var request struct {
		ID     json.RawMessage
		Method string
		Params struct{ Name string }
	}
	err := json.NewDecoder(r.Body).Decode(&request)
	reply := func(members string) {
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprintf(w, `{"jsonrpc":"2.0","id":%s,"result":{"resultType":"complete",%s}}`, request.ID, members)
	}
	const cacheable = `"ttlMs":300000,"cacheScope":"public",`
	switch {
	case s.refusal.Load() != 0:
		w.WriteHeader(int(s.refusal.Load()))
	case err != nil:
		w.WriteHeader(http.StatusBadRequest)
	case request.Method == "tools/call":
		time.Sleep(s.latency)
		reply(fmt.Sprintf(`"content":[{"type":"text","text":"the tool ran"}],"isError":%t`, request.Params.Name == toolFaulty))
	case request.Method == "tools/list":
		const tool = `{"name":%q,"inputSchema":{"type":"object"}}`
		reply(fmt.Sprintf(cacheable+`"tools":[`+tool+","+tool+","+tool+"]", toolWorking, toolFaulty, toolDenied))
	case request.Method == "subscriptions/listen":
		w.Header().Set("Content-Type", "text/event-stream")
		fmt.Fprintf(w, `data: {"jsonrpc":"2.0","method":"notifications/subscriptions/acknowledged","params":{`+
			`"_meta":{"io.modelcontextprotocol/subscriptionId":%s},"notifications":{"toolsListChanged":true}}}`+"\n\n", request.ID)
		w.(http.Flusher).Flush()
		<-r.Context().Done()
	default:
		reply(cacheable + `"supportedVersions":["2026-07-28"],"capabilities":{"tools":{"listChanged":true}}`)
	}
}
