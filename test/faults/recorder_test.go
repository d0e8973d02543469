//go:build faults

package faults

import (
	"bytes"
	"io"
	"net"
	"net/http"
	"net/url"
	"slices"
	"sync"
	"time"
)

// recorder wraps a token endpoint and records every refresh token and authorization code that reaches it, whatever the response is.
type recorder struct {
	clock clock

	mu   sync.Mutex // mu protects the fields below.
	seen map[string][]presentation
}

// presentation records one request that presented a refresh token or an authorization code to the token endpoint.
type presentation struct {
	At   time.Duration
	From string // From is the host that sent the request.
	Kind string // Kind is the request's grant_type.
}

func newRecorder(clk clock) *recorder {
	return &recorder{clock: clk, seen: map[string][]presentation{}}
}

func (r *recorder) before(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		at := r.clock.now()
		body, err := io.ReadAll(io.LimitReader(req.Body, 1<<20))
		// The body is recorded even after a read error, because a truncated request may already contain the refresh token.
		if form, bad := url.ParseQuery(string(body)); bad == nil {
			r.note(form, at, req.RemoteAddr)
		}
		if err != nil {
			return // Reading the body fails if the node was killed while sending it.
		}
		req.Body = io.NopCloser(bytes.NewReader(body))
		next.ServeHTTP(w, req)
	})
}

// probeCode is the invented code in every probe of a token endpoint. No server has issued it, so it cannot be reused.
const probeCode = "sallyport-health-check"

func (r *recorder) note(form url.Values, at time.Duration, from string) {
	host, _, err := net.SplitHostPort(from)
	if err != nil {
		host = from
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, name := range []string{"refresh_token", "code"} {
		if value := form.Get(name); value != "" && value != probeCode {
			r.seen[value] = append(r.seen[value], presentation{At: at, From: host, Kind: form.Get("grant_type")})
		}
	}
}

// forgetRefused removes the latest recorded use of a refresh token. It is for requests that the server refused without consuming the token,
// because sending such a token again is not a reuse.
func (r *recorder) forgetRefused(value string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if times := r.seen[value]; len(times) > 1 {
		r.seen[value] = times[:len(times)-1]
	} else {
		delete(r.seen, value)
	}
}

// timesPresented returns how often the server has received a refresh token or code.
func (r *recorder) timesPresented(value string) int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.seen[value])
}

// countTokens returns how many distinct refresh tokens the server has received.
func (r *recorder) countTokens() (n int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, times := range r.seen {
		if times[0].Kind == "refresh_token" {
			n++
		}
	}
	return n
}

// listReused returns the requests for each refresh token or authorization code that arrived more than once, in the
// order of the first reuse.
func (r *recorder) listReused() (all [][]presentation) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, times := range r.seen {
		if len(times) > 1 {
			all = append(all, slices.Clone(times))
		}
	}
	slices.SortFunc(all, func(a, b []presentation) int { return int(a[1].At - b[1].At) })
	return all
}
