package main

import (
	"bufio"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"sync"
	"time"
)

// endpointStats holds the built-in token endpoint's statistics.
type endpointStats struct {
	Requests int `json:"requests"`
	Renewed  int `json:"renewed"`
	Limited  int `json:"limited"` // refused with 429
	Repeated int `json:"repeated"`
	Busiest  int `json:"busiest"` // the most requests in one second
	// CPU is in percent of one core.
	CPU float64 `json:"cpu"`
}

// endpoint is the built-in token endpoint. It rotates refresh tokens, adds latency, and returns 429 above its rate limit.
type endpoint struct {
	storm

	mu        sync.Mutex // protects the following
	presented map[[sha256.Size]byte]struct{}
	second    int64
	inSecond  int
	seen      endpointStats
}

func newEndpoint(s storm) *endpoint {
	return &endpoint{storm: s, presented: map[[sha256.Size]byte]struct{}{}}
}

// ServeHTTP implements http.Handler.
func (e *endpoint) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	limited := e.note(sha256.Sum256([]byte(r.PostFormValue("refresh_token"))))
	time.Sleep(e.latency)
	w.Header().Set("Content-Type", "application/json")
	if limited {
		w.Header().Set("Retry-After", "1")
		w.WriteHeader(http.StatusTooManyRequests)
		return
	}
	_ = json.NewEncoder(w).Encode(map[string]any{
		"access_token": e.sizes.AccessToken(rand.Reader), "refresh_token": e.sizes.RefreshToken(rand.Reader, "user"),
		"token_type": "Bearer", "expires_in": int(e.lifetime.Seconds()),
	})
}

func (e *endpoint) note(token [sha256.Size]byte) (limited bool) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if now := time.Now().Unix(); now != e.second {
		e.second, e.inSecond = now, 0
	}
	e.inSecond++
	e.seen.Requests++
	e.seen.Busiest = max(e.seen.Busiest, e.inSecond)
	if _, again := e.presented[token]; again {
		e.seen.Repeated++
	}
	e.presented[token] = struct{}{}
	if e.inSecond > e.limit {
		e.seen.Limited++
		return true
	}
	e.seen.Renewed++
	return false
}

// endpointAddress holds a token endpoint's URLs and CA certificate.
type endpointAddress struct {
	Issuer   string `json:"issuer"`
	TokenURL string `json:"tokenURL"`
	CA       []byte `json:"ca"`
}

// runEndpoint serves a token endpoint until in is closed. It prints its address on startup and its statistics on exit.
func runEndpoint(s storm, in io.Reader, out io.Writer) error {
	e := newEndpoint(s)
	server := httptest.NewTLSServer(e)
	defer server.Close()
	answers := json.NewEncoder(out)
	ca := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})
	if err := answers.Encode(endpointAddress{Issuer: server.URL, TokenURL: server.URL + "/token", CA: ca}); err != nil {
		return err
	}
	cpu, err := cpuDuring(func() error {
		_, err := io.Copy(io.Discard, in)
		return err
	})
	if err != nil {
		return err
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	e.seen.CPU = cpu
	return answers.Encode(e.seen)
}

// startEndpoint runs the built-in token endpoint in another process.
func startEndpoint(ctx context.Context, s storm) (at endpointAddress, stop func() (*endpointStats, error), err error) {
	program, err := os.Executable()
	if err != nil {
		return endpointAddress{}, nil, fmt.Errorf("find this program: %w", err)
	}
	cmd := exec.CommandContext(ctx, program, "endpoint", s.latency.String(), s.lifetime.String(), fmt.Sprint(s.limit), s.sizes.String())
	cmd.Stderr = os.Stderr
	in, err := cmd.StdinPipe()
	if err != nil {
		return endpointAddress{}, nil, err
	}
	out, err := cmd.StdoutPipe()
	if err != nil {
		return endpointAddress{}, nil, err
	}
	if err := cmd.Start(); err != nil {
		return endpointAddress{}, nil, fmt.Errorf("start the token endpoint: %w", err)
	}
	answers := json.NewDecoder(bufio.NewReader(out))
	stop = sync.OnceValues(func() (*endpointStats, error) {
		met := new(endpointStats)
		err := errors.Join(in.Close(), answers.Decode(met), cmd.Wait())
		return met, err
	})
	if err := answers.Decode(&at); err != nil {
		_, stopped := stop()
		return endpointAddress{}, nil, errors.Join(err, stopped)
	}
	return at, stop, nil
}
