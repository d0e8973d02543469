package peer

import (
	"context"
	"crypto/rand"
	"io"
	"net/http"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
)

// LegacyUpstream is like Upstream, for a server that speaks only the revision 2025-11-25. Like the official SDKs, it demands a session,
// and offers a GET stream in each.
func LegacyUpstream(transport Transport) (*Server, error) {
	return spawn("upstream", "legacy-upstream", string(transport))
}

func serveLegacyUpstream(_ context.Context, args []string) (hello, error) {
	return listenAsUpstream(new(legacyUpstream), args)
}

type legacyUpstream struct{ tools upstream }

func (u *legacyUpstream) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	switch {
	case r.Header.Get(mcp.HeaderSession) == "":
		beginSession(w, r)
	case r.Method == http.MethodGet:
		w.Header().Set("Content-Type", "text/event-stream")
		if http.NewResponseController(w).Flush() == nil {
			<-r.Context().Done()
		}
	case r.Method == http.MethodDelete:
		w.WriteHeader(http.StatusNoContent)
	default:
		u.tools.ServeHTTP(w, r)
	}
}

func beginSession(w http.ResponseWriter, r *http.Request) {
	body, err := io.ReadAll(r.Body)
	if err != nil || member(body, "method") != `"initialize"` {
		http.Error(w, "this server needs a session: send initialize first", http.StatusBadRequest)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set(mcp.HeaderSession, rand.Text())
	respond(w, body, []byte(initializeResult))
}
