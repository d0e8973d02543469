package forward

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"

	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/cluster/rpc"
	"github.com/sallyport-gateway/sallyport/node/identity/authserver"
	"github.com/sallyport-gateway/sallyport/node/identity/scim"
	"github.com/sallyport-gateway/sallyport/node/web/userpages"
)

// pathPages is the path prefix under which nodes forward page requests to the leader.
const pathPages = "/pages"

// headerHost is the host that the browser asked for. The Host of a forwarded request is the leader's id.
const headerHost = "Sallyport-Host"

// maxPageBytes exceeds the limit of each endpoint. The largest is that of SCIM.
const maxPageBytes = 32 << 20

// Pages serves the pages for users, the OAuth endpoints and the endpoints for identity providers. Nearly all of them write to the state,
// so other nodes forward the requests to the leader.
type Pages struct {
	peers       *Peers
	handler     http.Handler
	bodyLimit   func(*http.Request) int64
	interrupted http.HandlerFunc
	localTokens LocalTokens
}

// NewPages returns Pages that serve handler on the leader. Browsers get the page interrupted if the leader cannot be reached. It also
// registers forwarded for the requests from other nodes, so it must be called before the cluster starts.
func NewPages(
	p *Peers, handler, forwarded http.Handler, bodyLimit func(*http.Request) int64, interrupted http.HandlerFunc, localTokens LocalTokens,
) *Pages {
	// An edge can send nothing here that a client could not send to the leader itself, and logouts must never be held back.
	route := rpc.ForMembers(pathPages+"/", maxPageBytes, rpc.Unlimited())
	p.cluster.Handle(route, http.StripPrefix(pathPages, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !p.cluster.Leads() {
			w.WriteHeader(http.StatusMisdirectedRequest)
			return
		}
		r = withClientAddress(r, r.Header.Get(HeaderClient))
		r.Host = cmp.Or(r.Header.Get(headerHost), r.Host)
		forwarded.ServeHTTP(w, r)
	})))
	return &Pages{p, handler, bodyLimit, interrupted, localTokens}
}

// ServeHTTP implements http.Handler.
func (p *Pages) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	r = withClientAddress(r, r.RemoteAddr)
	isTokenRequest := r.Method == http.MethodPost && r.URL.Path == authserver.PathToken
	if p.peers.cluster.Leads() && !isTokenRequest {
		p.handler.ServeHTTP(w, r)
		return
	}
	limit := p.bodyLimit(r)
	body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, limit))
	if err != nil {
		WriteProblem(w, http.StatusRequestEntityTooLarge, fmt.Sprintf("the body could not be read, or has more than %d bytes", limit))
		return
	}
	if isTokenRequest {
		p.serveToken(w, r, body)
		return
	}
	resp, err := p.forward(r, body)
	if errors.Is(err, cluster.ErrLeadsNow) {
		p.handler.ServeHTTP(w, withBody(r, body))
		return
	}
	if err != nil {
		p.fail(w, r, err)
		return
	}
	defer resp.Body.Close()
	relay(w, resp)
}

// forward sends a request to the leader. It returns cluster.ErrLeadsNow if this node is the leader.
func (p *Pages) forward(r *http.Request, body []byte) (*http.Response, error) {
	header := copyHeaders(r.Header, "Accept", "Authorization", "Cookie", "Content-Type", "If-Match", "If-None-Match", "Origin",
		"Sec-Fetch-Site", "Sec-Fetch-Mode", "Sec-Fetch-Dest", "User-Agent")
	header.Set(HeaderClient, r.RemoteAddr)
	header.Set(headerHost, r.Host)
	send := p.peers.cluster.Forward
	if isSingleUse(r) {
		send = p.peers.cluster.ForwardOnce
	}
	return send(r.Context(), r.Method, pathPages+r.URL.RequestURI(), header, body)
}

// withBody returns a copy of a request whose body has been read.
func withBody(r *http.Request, body []byte) *http.Request {
	again := r.Clone(r.Context())
	again.Body = io.NopCloser(bytes.NewReader(body))
	return again
}

// fail responds to a request that could not be forwarded to the leader, in the error format of its endpoint.
func (p *Pages) fail(w http.ResponseWriter, r *http.Request, err error) {
	path := r.URL.Path
	isOAuth := path == authserver.PathMetadata || (strings.HasPrefix(path, "/oauth/") && path != userpages.PathAuthorize)
	if isOAuth && r.Method != http.MethodPost { // metadata, public keys and CORS preflights only read the state
		p.handler.ServeHTTP(w, r)
		return
	}
	p.peers.log.Warn("cannot forward a page request to the leader", "path", path, "error", err)
	if !isOAuth && !strings.HasPrefix(path, "/idp/") {
		p.interrupted(w, r)
		return
	}
	detail := "the gateway's leader changed during the request, which may have taken effect: check before you repeat it"
	if !errors.Is(err, cluster.ErrUnknownOutcome) {
		detail = "this node of the gateway has no leader at the moment: try again later"
		w.Header().Set("Retry-After", "2")
	}
	switch {
	case isOAuth:
		authserver.WriteUnavailable(w, detail)
	case strings.Contains(path, "/scim/v2/"):
		scim.WriteUnavailable(w, detail)
	default:
		WriteProblem(w, http.StatusServiceUnavailable, detail)
	}
}

// isSingleUse reports whether a request must not be repeated blindly. A server treats a code that it sees twice as stolen. Registrations
// are harmless. Notifications from identity providers are retried, because many providers send them only once.
func isSingleUse(r *http.Request) bool {
	if r.Method == http.MethodGet || r.Method == http.MethodHead {
		return strings.HasPrefix(r.URL.Path, userpages.PathCallback)
	}
	return r.URL.Path != authserver.PathRegister && !strings.HasPrefix(r.URL.Path, "/idp/")
}
