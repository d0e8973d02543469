package client

import (
	"crypto/tls"
	"errors"
	"io"
	"net/http"
	"net/http/httptrace"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/sallyport-gateway/sallyport/crypto"
)

// failingTransport fails a number of requests, and then responds with an empty JSON object.
type failingTransport struct {
	failures int
	err      error
	// If connected is set, requests fail after the connection is established, so the server may have received them.
	connected bool

	attempts int
	body     string // the body of the last request
}

func (f *failingTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	defer r.Body.Close()
	body, _ := io.ReadAll(r.Body)
	f.body = string(body)
	f.attempts++
	if f.attempts > f.failures {
		return &http.Response{StatusCode: http.StatusOK, Body: io.NopCloser(strings.NewReader("{}"))}, nil
	}
	if f.connected {
		httptrace.ContextClientTrace(r.Context()).GotConn(httptrace.GotConnInfo{})
	}
	return nil, f.err
}

func TestOnlyUnsentRequestsAreRetried(t *testing.T) {
	for name, test := range map[string]struct {
		network      failingTransport
		wantAttempts int
		wantErr      string
	}{
		"one node is down":   {failingTransport{failures: 2, err: syscall.ECONNREFUSED}, 3, ""},
		"all nodes are down": {failingTransport{failures: 99, err: syscall.ECONNREFUSED}, connectAttempts, "refused"},
		"sent":               {failingTransport{failures: 1, err: io.EOF, connected: true}, 1, "whether it was restored is not known"},
		"untrusted":          {failingTransport{failures: 1, err: &tls.CertificateVerificationError{Err: io.EOF}}, 1, "certificate"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				network := &test.network
				archive := func() (io.ReadCloser, error) { return io.NopCloser(strings.NewReader("the whole archive")), nil }
				_, err := New("https://gateway.example", crypto.Secret{}, RetryUnsent(network)).Restore(t.Context(), archive, nil, false)
				if (err == nil) != (test.wantErr == "") || (err != nil && !strings.Contains(err.Error(), test.wantErr)) {
					t.Errorf("got the error %v, want %q", err, test.wantErr)
				}
				if got, want := errors.Is(err, ErrNotSent), err != nil && !network.connected; got != want {
					t.Errorf("the error %v is ErrNotSent: %t, want %t", err, got, want)
				}
				if network.attempts != test.wantAttempts || !strings.Contains(network.body, "the whole archive") {
					t.Errorf("got %d attempts, the last with the body %q, want %d with the archive", network.attempts, network.body, test.wantAttempts)
				}
			})
		})
	}
}
