package cli

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/sallyport-gateway/sallyport/cmd/sallyport/cli/importer"
	"github.com/sallyport-gateway/sallyport/internal/mcp"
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
			all.Go(func() { probeServer(ctx, u) })
		}
	}
	all.Wait()
}

func probeServer(ctx context.Context, u *importer.Upstream) {
	var err error
	u.OAuth, err = requiresOAuth(ctx, u)
	if err != nil {
		u.Notes = append(u.Notes, fmt.Sprintf("could not find out whether the server needs a sign-in (%v): "+
			`try "sallyport tool list %s", and set spec.credential if the server wants one`, err, u.Name))
	}
}

// requiresOAuth reports whether a server responds to an unauthenticated initialize with a Bearer challenge (RFC 6750, section 3). It
// returns an error if the response does not tell. The error omits the URL, which may hold a key.
func requiresOAuth(ctx context.Context, u *importer.Upstream) (bool, error) {
	const initialize = `{"jsonrpc":"2.0","id":1,"method":"initialize","params":{"protocolVersion":"2025-06-18","capabilities":{},` +
		`"clientInfo":{"name":"sallyport","version":"1"}}}`
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, u.URL, strings.NewReader(initialize))
	if err != nil {
		return false, errors.New("its address is not a URL")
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
	if errors.Is(err, context.DeadlineExceeded) {
		return false, fmt.Errorf("it did not answer within %s", probeTimeout)
	} else if err != nil {
		return false, fmt.Errorf("the connection failed: %s", oauthmeta.Sanitize(oauthmeta.WithoutURL(err).Error(), r.URL.RawQuery))
	}
	defer answer.Body.Close()
	switch mediaType := mcp.MediaType(answer.Header); {
	case hasChallenge(answer):
		return true, nil
	case answer.Request.Method != http.MethodPost: // the redirect has turned the request into a GET
		return false, errors.New("it answered with a redirect, perhaps to a login page")
	case answer.StatusCode == http.StatusBadRequest && mediaType == "application/json": // a stateless server has no initialize
	case answer.StatusCode/100 != 2:
		return false, fmt.Errorf("it answered with status %d", answer.StatusCode)
	case mediaType == "text/html":
		return false, errors.New("it answered with a web page")
	}
	return false, nil
}

func hasChallenge(r *http.Response) bool {
	return oauthmeta.AsksForCredential(r.StatusCode, r.Header) && oauthmeta.ParseChallenge(r.Header).Bearer
}
