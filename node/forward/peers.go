package forward

import (
	"encoding/json"
	"io"
	"log/slog"
	"net/http"
	"net/http/httputil"
	"net/url"
	"slices"

	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/internal/lru"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// Peers sends requests to other nodes, for the gateway and for Admin and Pages. It implements gateway.Peers.
type Peers struct {
	node    string
	cluster *cluster.Node
	log     *slog.Logger
	avoided lru.Cache[string, struct{}] // see Avoid

	askToCancel      askFunc[callKey, []string]               // set by ReceiveCancellations
	reportDeparture  askFunc[string, struct{}]                // set by ReceiveDepartures
	askIfPassing     askFunc[string, bool]                    // set by ReceiveCallSearches
	askForInputWait  askFunc[inputWaitQuery, inputWaitAnswer] // set by ReceiveInputWaitSearches
	offerElicitation askFunc[elicitationOffer, bool]          // set by ReceiveElicitations
	reportDecline    askFunc[string, struct{}]                // set by ReceiveDeclines
	announceStop     askFunc[struct{}, struct{}]              // set by ReceiveStops
}

// NewPeers returns the Peers of the node with the given id.
func NewPeers(node string, c *cluster.Node, log *slog.Logger) *Peers {
	return &Peers{node: node, cluster: c, log: log, avoided: lru.New[string, struct{}](lru.Limits{Entries: maxAvoided})}
}

// IsVoter reports whether this node has the role voter.
func (p *Peers) IsVoter() bool {
	m, ok := p.cluster.Read().Node(p.node)
	return ok && m.Role == raftfsm.RoleVoter
}

// Proxy returns a handler that streams requests to the node id. If that node does not respond, the caller gets problem with HTTP 502.
func (p *Peers) Proxy(id, problem string) http.Handler {
	proxy := &httputil.ReverseProxy{
		Rewrite: func(r *httputil.ProxyRequest) {
			r.SetURL(&url.URL{Scheme: "https", Host: id})
			r.Out.Host = r.In.Host
			r.Out.Header.Del("Origin") // this node has checked it, and sets the CORS headers itself
			r.Out.Header.Set(HeaderForwarded, p.node)
			r.Out.Header.Set(HeaderClient, r.In.RemoteAddr)
			setLocalUser(r.In.Context(), r.Out.Header)
		},
		Transport: p.cluster.PeerTransport(), FlushInterval: -1, ErrorLog: slog.NewLogLogger(p.log.Handler(), slog.LevelDebug),
		ErrorHandler: func(w http.ResponseWriter, r *http.Request, err error) {
			if r.Context().Err() == nil {
				p.log.Warn("a request could not be forwarded to another node", "node", id, "error", err)
			}
			WriteProblem(w, http.StatusBadGateway, problem)
		},
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		// Without full duplex, HTTP/1.1 cuts off a response that begins while the request is still being read (golang/go#40747).
		_ = http.NewResponseController(w).EnableFullDuplex()
		proxy.ServeHTTP(w, r)
	})
}

// copyHeaders returns a copy of the named headers.
func copyHeaders(from http.Header, names ...string) http.Header {
	header := http.Header{}
	for _, name := range names {
		if values := from.Values(name); len(values) > 0 {
			header[http.CanonicalHeaderKey(name)] = slices.Clone(values)
		}
	}
	return header
}

// relay copies another node's response to the caller.
func relay(w http.ResponseWriter, resp *http.Response) {
	for name, values := range resp.Header {
		w.Header()[name] = values
	}
	w.WriteHeader(resp.StatusCode)
	_, _ = io.Copy(w, resp.Body) // fails if the caller has disconnected
}

// WriteProblem responds with a problem document (RFC 9457).
func WriteProblem(w http.ResponseWriter, status int, detail string) {
	body, _ := json.Marshal(map[string]any{"title": http.StatusText(status), "status": status, "detail": detail}) // cannot fail
	w.Header().Set("Content-Type", "application/problem+json")
	w.Header().Set("Cache-Control", "no-store")
	w.WriteHeader(status)
	_, _ = w.Write(body)
}
