package cli

import (
	"context"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/sallyport-gateway/sallyport/cmd/sallyport/cli/importer"
	"github.com/sallyport-gateway/sallyport/internal/oauthmeta"
)

// probeTimeout limits the check of which servers require OAuth.
const probeTimeout = 5 * time.Second

const maxProbeRedirects = 5

// detectOAuth probes the servers that have no credential in the file, and marks those that require OAuth. The file need not mention OAuth,
// because clients start it when the server challenges them.
func detectOAuth(ctx context.Context, upstreams []importer.Upstream) {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	var all sync.WaitGroup
	for i := range upstreams {
		if u := &upstreams[i]; u.Program == nil && !u.OAuth && len(u.Headers) == 0 {
			all.Go(func() { u.OAuth = requiresOAuth(ctx, u) })
		}
	}
	all.Wait()
}

// requiresOAuth reports whether a server responds to an unauthenticated initialize with a Bearer challenge (RFC 6750, section 3).
func requiresOAuth(ctx context.Context, u *importer.Upstream) bool {
	const initialize = `{"jsonrpc":"2.0","id":1,"method":"initialize","params":{"protocolVersion":"2025-06-18","capabilities":{},` +
		`"clientInfo":{"name":"sallyport","version":"1"}}}`
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, u.URL, strings.NewReader(initialize))
	if err != nil {
		return false
	}
	for name, value := range u.PlainHeaders {
		r.Header.Set(name, value)
	}
	r.Header.Set("Content-Type", "application/json")
	r.Header.Set("Accept", "application/json, text/event-stream")
	client := http.Client{CheckRedirect: func(next *http.Request, via []*http.Request) error {
		next.Header.Del("Referer") // it would repeat the query, which may hold a key
		if len(via) >= maxProbeRedirects || hasChallenge(next.Response) {
			return http.ErrUseLastResponse
		}
		return nil
	}}
	answer, err := client.Do(r)
	if err != nil {
		return false // the node reports an unreachable upstream later
	}
	defer answer.Body.Close()
	return hasChallenge(answer)
}

func hasChallenge(r *http.Response) bool {
	return oauthmeta.AsksForCredential(r.StatusCode, r.Header) && oauthmeta.ParseChallenge(r.Header).Bearer
}
