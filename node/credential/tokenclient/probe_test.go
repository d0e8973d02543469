package tokenclient

import (
	"context"
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/node/credential/provider"
)

func TestHealthProbePassesOnlyAtAWorkingTokenEndpoint(t *testing.T) {
	for _, c := range []struct {
		status, body           string
		passes, isInconclusive bool
	}{
		{"400 Bad Request", `{"error":"unsupported_grant_type"}`, true, false},
		{"401 Unauthorized", ``, true, false},
		{"422 Unprocessable Content", `{"detail":[{"type":"missing","loc":["body","client_id"]}]}`, true, false},
		{"200 OK", `{"ok":false,"error":"invalid_grant_type"}`, true, false},
		{"400 Bad Request", `{"error":"temporarily_unavailable"}`, false, false},
		{"200 OK", `<html>Maintenance`, false, false},
		{"404 Not Found", `<html>`, false, true},
		{"302 Found", ``, false, true},
		{"403 Forbidden", `<html>`, false, true},
		{"502 Bad Gateway", ``, false, false},
		{"429 Too Many Requests", ``, false, false},
		{"500 Internal Server Error", `{"error":"server_error"}`, false, true},
		{"503 Service Unavailable", `no healthy upstream`, false, false},
	} {
		e := serve(t, Config{}, nil, writeText(http11(c.status, isJSON, c.body)))
		if err := e.client.Probe(t.Context(), provider.Default(), e.url); (err == nil) != c.passes {
			t.Errorf("%s %s: the probe returned %v, want it to pass: %v", c.status, c.body, err, c.passes)
		} else if err != nil && asError(t, err).IsInconclusive() != c.isInconclusive {
			t.Errorf("%s %s: the probe returned %v, want it to be inconclusive: %v", c.status, c.body, err, c.isInconclusive)
		}
		if _, requests, _ := e.saw(); requests != 1 || e.requests[0] != "code=sallyport-health-check&grant_type=urn%3Asallyport%3Aprobe" {
			t.Errorf("the server received %q, want one request with only an invented code and grant type", e.requests)
		}
	}
}

func TestTokenRequestIsNotSentIfConnectingOrAuditingTookTooLong(t *testing.T) {
	for name, c := range map[string]struct{ dial, audit time.Duration }{
		"stalled audit log": {0, 9 * time.Second},
		"slow connection":   {19 * time.Second, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			near, far := net.Pipe()
			received := make(chan []byte)
			go func() { data, _ := io.ReadAll(far); received <- data }()
			client := New(Config{DialPlain: func(context.Context, string, string) (net.Conn, error) { time.Sleep(c.dial); return near, nil }})
			r := Refresh(provider.Default(), "http://as.example/token", crypto.SecretString(presented))
			r.BeforeFirstByte = func() error { time.Sleep(c.audit); return nil }
			_, err := client.Do(t.Context(), r)
			if data := <-received; asError(t, err).Outcome != NotSent || len(data) > 0 {
				t.Errorf("%s: got %v and sent %d bytes, want nothing sent", name, err, len(data))
			}
		})
	}
}
