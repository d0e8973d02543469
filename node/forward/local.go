package forward

import (
	"context"
	"log/slog"
	"net"
	"net/http"
	"time"

	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/internal/task"
	"github.com/sallyport-gateway/sallyport/transport"
)

// headerLocal marks a forwarded request that arrived on a voter's local socket. It holds the id of the operating system user.
const headerLocal = "Sallyport-Local"

// localUserKey is the context key for the operating system user who opened the local socket.
type localUserKey struct{}

// LocalServer returns the admin API for the node's Unix socket, where no token is needed. On a voter, which holds all keys anyway, the
// caller is an owner. An edge must never change anything, and other nodes do not believe what it says about a caller, so there the caller
// is a viewer and nothing is forwarded. A request with a token is treated as on any other listener.
func (a *Admin) LocalServer() *http.Server {
	forwarding, localOnly := http.NewServeMux(), http.NewServeMux()
	a.Route(forwarding)
	localOnly.HandleFunc("GET "+wire.PathNodes, a.listNodes)
	localOnly.HandleFunc("GET /v1/", a.read)
	localOnly.HandleFunc("/v1/", a.write)
	serve := func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Authorization") != "" {
			forwarding.ServeHTTP(w, r)
			return
		}
		user, _ := r.Context().Value(localUserKey{}).(string)
		caller, mux := wire.Local{Node: a.node, User: user, Role: wire.RoleOwner}, forwarding
		if !a.IsVoter() {
			caller.Role, mux = wire.RoleViewer, localOnly
		}
		mux.ServeHTTP(w, r.WithContext(wire.WithLocal(r.Context(), caller)))
	}
	return &http.Server{
		Handler: task.Handler(http.HandlerFunc(serve)), ReadHeaderTimeout: 10 * time.Second,
		ErrorLog: slog.NewLogLogger(a.log.Handler(), slog.LevelDebug),
		ConnContext: func(ctx context.Context, conn net.Conn) context.Context {
			return context.WithValue(ctx, localUserKey{}, transport.LocalUser(conn))
		},
	}
}

// setLocalUser sets headerLocal if the request came from the local socket. It always drops a value that the client sent.
func setLocalUser(ctx context.Context, h http.Header) {
	h.Del(headerLocal)
	if caller, ok := wire.LocalOf(ctx); ok {
		h.Set(headerLocal, caller.User)
	}
}

// withForwardedLocalUser authenticates a request with headerLocal as an owner's, but only if a voter forwarded it.
func (a *Admin) withForwardedLocalUser(r *http.Request) *http.Request {
	user, local := r.Header[headerLocal]
	from := cluster.PeerOf(r.Context())
	if !local || !from.IsVoter() {
		return r
	}
	return r.WithContext(wire.WithLocal(r.Context(), wire.Local{Node: from.ID, User: user[0], Role: wire.RoleOwner}))
}
