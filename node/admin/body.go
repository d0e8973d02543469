package admin

import (
	"bufio"
	"bytes"
	"compress/gzip"
	"io"
	"net/http"
	"strings"

	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/route"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// decompressApply decompresses gzipped requests with many documents. Clients compress them because a large body takes many round trips on
// a slow link. Gzip is detected from the body, because nodes forward it to the leader without its Content-Encoding.
func decompressApply(next http.Handler) http.Handler {
	limits := map[string]int64{wire.PathApply: route.MaxBody, wire.PathChanges: wire.MaxChangeBytes}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if limit, ok := limits[r.URL.Path]; ok && r.Method == http.MethodPost {
			r.Body = &gzipBody{ReadCloser: r.Body, limit: limit}
		}
		next.ServeHTTP(w, r)
	})
}

// gzipBody decompresses a body at the first read, which is after the caller has been authenticated.
type gzipBody struct {
	io.ReadCloser
	limit int64
	text  io.Reader
}

func (b *gzipBody) Read(p []byte) (int, error) {
	if b.text == nil {
		b.text = gunzip(b.ReadCloser, b.limit)
	}
	return b.text.Read(p)
}

func gunzip(body io.Reader, limit int64) io.Reader {
	in := bufio.NewReader(body)
	if magic, err := in.Peek(2); err != nil || magic[0] != 0x1f || magic[1] != 0x8b { // the magic bytes of gzip (RFC 1952, section 2.3.1)
		return in
	}
	packed, err := gzip.NewReader(in)
	if err != nil {
		return in
	}
	text, _ := io.ReadAll(io.LimitReader(packed, limit+1)) // a truncated body is later refused as invalid JSON
	return bytes.NewReader(text)
}

// BodyLimit returns how many bytes of r's body a node may buffer before the leader has authenticated the request. Only a caller with a
// known admin token, or on the local socket, may send a large change.
func BodyLimit(r *http.Request, v raftfsm.View) int64 {
	if r.URL.Path != wire.PathChanges {
		return route.MaxBody
	}
	_, text, _ := strings.Cut(r.Header.Get("Authorization"), " ")
	_, hash, _ := crypto.ParseToken(strings.TrimSpace(text)) // no token has the zero hash
	token, known := v.AdminTokenByHash(hash)
	if _, local := wire.LocalOf(r.Context()); local || (known && !v.AdminTokenRevoked(token)) {
		return wire.MaxChangeBytes
	}
	return route.MaxBody
}
