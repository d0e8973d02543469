package api

import (
	"net/http"
	"strings"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/node/api/internal/route"
	"github.com/sallyport-gateway/sallyport/node/api/wire"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// BodyLimit returns how many bytes of r's body a node may buffer before the leader has authenticated the request. Only a caller with a
// known admin token, or on the local socket, may send a large change.
func BodyLimit(r *http.Request, v raftfsm.View) int64 {
	if r.URL.Path != wire.PathChanges {
		return route.MaxBody
	}
	_, text, _ := strings.Cut(r.Header.Get("Authorization"), " ")
	_, hash, _ := crypto.ParseToken(strings.TrimSpace(text)) // no token has the zero hash
	token, known := v.AdminTokenByHash(hash)
	if _, local := wire.LocalOf(r.Context()); local || known && !v.AdminTokenRevoked(token) {
		return wire.MaxChangeBytes
	}
	return route.MaxBody
}
