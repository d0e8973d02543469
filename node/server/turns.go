package server

import (
	"cmp"
	"net/http"
	"strings"
	"time"

	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/turn"
	"github.com/sallyport-gateway/sallyport/node/forward"
	"github.com/sallyport-gateway/sallyport/node/identity/authserver"
	"github.com/sallyport-gateway/sallyport/node/web/adminconsole"
	"github.com/sallyport-gateway/sallyport/raftfsm"
	"github.com/sallyport-gateway/sallyport/transport"
)

// inTurn decides how each request of a client waits for the processors. A route that it does not name waits as an anonymous request.
func (n *Node) inTurn(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch path := r.URL.Path; {
		case path == "/mcp", strings.HasPrefix(path, "/mcp/"): // the gateway takes the turns, once it knows the caller
			next.ServeHTTP(w, r)
		case path == "/healthz", path == "/readyz":
			next.ServeHTTP(w, r)
		case strings.HasPrefix(path, adminconsole.Path) && adminconsole.HasSealedSession(r, n.cluster.Keys().Named(raftfsm.KeyringSession)):
			next.ServeHTTP(w, r) // its requests to the admin API take the turns
		case strings.HasPrefix(path, "/v1/"):
			n.serveAdminInTurn(next, w, r)
		case n.pages.provisioning.IsAuthenticated(r):
			serveWithoutTurns(next, w, r)
		case isAuthenticatedByHandler(r):
			n.refuseInTurn(next, w, r)
		default:
			n.serveInTurn(anonymousTicket(r), next, w, r)
		}
	})
}

func (n *Node) serveAdminInTurn(next http.Handler, w http.ResponseWriter, r *http.Request) {
	_, text, _ := strings.Cut(r.Header.Get("Authorization"), " ")
	_, hash, _ := crypto.ParseToken(strings.TrimSpace(text)) // no token has the zero hash
	view := n.cluster.Read()
	switch token, isKnown := view.AdminTokenByHash(hash); {
	case !isKnown, view.AdminTokenRevoked(token), token.ExpireTime != 0 && token.ExpireTime <= time.Now().UnixMilli():
		n.serveInTurn(anonymousTicket(r), next, w, r)
	case isRevocation(r):
		serveWithoutTurns(next, w, r)
	default:
		n.serveInTurn(turn.Ticket{Lane: turn.Calls, Party: "admin token " + token.ID, Since: time.Now()}, next, w, r)
	}
}

// isRevocation reports whether a request to the admin API makes a revocation or an emergency stop, or asks for its progress.
func isRevocation(r *http.Request) bool {
	return (r.Method == http.MethodPost && r.URL.Path == wire.PathRevocations) || strings.HasPrefix(r.URL.Path, wire.PathRevocations+"/")
}

// isAuthenticatedByHandler reports whether a request claims to end access with a proof that only its handler can check: a logout or a
// security event from an identity provider, or a client's revocation of its token.
func isAuthenticatedByHandler(r *http.Request) bool {
	path := r.URL.Path
	isEvent := strings.HasPrefix(path, "/idp/") && !strings.Contains(path, "/scim/v2/")
	return r.Method == http.MethodPost && (isEvent || path == authserver.PathRevoke)
}

func serveWithoutTurns(next http.Handler, w http.ResponseWriter, r *http.Request) {
	end := transport.ExemptFromTurns(r.Context())
	defer end()
	next.ServeHTTP(w, r)
}

func (n *Node) serveInTurn(ticket turn.Ticket, next http.Handler, w http.ResponseWriter, r *http.Request) {
	if err := n.turns.Wait(r.Context(), ticket); err != nil {
		w.Header().Set("Retry-After", "2")
		if strings.HasPrefix(r.URL.Path, "/oauth/") {
			authserver.WriteUnavailable(w, err.Error())
		} else {
			forward.WriteProblem(w, http.StatusServiceUnavailable, err.Error())
		}
		return
	}
	next.ServeHTTP(w, r)
}

// refuseInTurn serves a request at once, but takes a turn before it refuses the request.
func (n *Node) refuseInTurn(next http.Handler, w http.ResponseWriter, r *http.Request) {
	next.ServeHTTP(refusalWriter{w, func() { n.turns.WaitToRefuse(r.Context(), clientAddress(r)) }}, r)
}

// refusalWriter calls beforeRefusal before it writes a status of the class 4xx.
type refusalWriter struct {
	http.ResponseWriter
	beforeRefusal func()
}

// WriteHeader implements http.ResponseWriter.
func (w refusalWriter) WriteHeader(status int) {
	if status/100 == 4 {
		w.beforeRefusal()
	}
	w.ResponseWriter.WriteHeader(status)
}

// Unwrap supports http.ResponseController.
func (w refusalWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }

func anonymousTicket(r *http.Request) turn.Ticket {
	return turn.Ticket{Lane: turn.Anonymous, Party: turn.Source(clientAddress(r)), Since: time.Now()}
}

// clientAddress returns the address of a request's client, also if another node has forwarded the request.
func clientAddress(r *http.Request) string {
	return cmp.Or(forward.ClientAddress(r.Context()), r.RemoteAddr)
}
