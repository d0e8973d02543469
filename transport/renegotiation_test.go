package transport

import (
	"bufio"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os/exec"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/buffer"
)

// The test runs openssl s_server, because Go's TLS server cannot renegotiate. Typing "R" on its input makes it request a client
// certificate in a second handshake.
func TestTLSRenegotiationIsAllowedOnlyWithAClientCertificate(t *testing.T) {
	if _, err := exec.LookPath("openssl"); err != nil {
		t.Skip("openssl is not installed")
	}
	pair := newTestPair(t, "upstream")
	certPath, keyPath := pair.write(t, t.TempDir())
	tokenRequest := &tls.Config{RootCAs: pair.pool(t)}
	Access{Certificate: pair.certificate(t)}.ConfigureTLS(tokenRequest)
	for name, c := range map[string]struct {
		conf *tls.Config
		want string
	}{
		"a call":          {upstreamTLS(UpstreamLimits{RootCAs: pair.pool(t), ClientCertificate: tokenRequest.GetClientCertificate}), "asked"},
		"a token request": {tokenRequest, "asked"},
		"no certificate":  {upstreamTLS(UpstreamLimits{RootCAs: pair.pool(t)}), "no renegotiation"},
	} {
		t.Run(name, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			server := exec.CommandContext(ctx, "openssl", "s_server", "-tls1_2", "-accept", "127.0.0.1:0", "-cert", certPath, "-key", keyPath)
			commands, _ := server.StdinPipe()
			output, _ := server.StdoutPipe()
			if err := server.Start(); err != nil {
				t.Fatal(err)
			}
			defer func() { cancel(); _ = server.Wait() }()
			lines := bufio.NewScanner(output)
			await := func(prefix string) string {
				for lines.Scan() {
					if rest, ok := strings.CutPrefix(lines.Text(), prefix); ok {
						return rest
					}
				}
				t.Fatalf("openssl ended without printing %q", prefix)
				return ""
			}
			if c.conf.GetClientCertificate != nil {
				c.conf.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return nil, errors.New("asked") }
			}
			conn, err := tls.Dial("tcp", await("ACCEPT "), c.conf)
			if err != nil {
				t.Fatal(err)
			}
			defer conn.Close()
			fmt.Fprintln(conn, "request")
			await("request")
			fmt.Fprintln(commands, "R")
			if _, err := conn.Read(make([]byte, 1)); err == nil || !strings.Contains(err.Error(), c.want) {
				t.Errorf("reading the response failed with %v, want %q", err, c.want)
			}
		})
	}
}

func TestCallWithAClientCertificateFallsBackToHTTP1IfTheServerRequiresIt(t *testing.T) {
	var refused, served atomic.Int32
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { served.Add(1) }))
	server.TLS = &tls.Config{NextProtos: []string{"h2", "http/1.1"}}
	server.Config.TLSNextProto = map[string]func(*http.Server, *tls.Conn, http.Handler){
		"h2": func(_ *http.Server, conn *tls.Conn, _ http.Handler) {
			refused.Add(1)
			const settings, reset = "\x00\x00\x00\x04\x00\x00\x00\x00\x00", "\x00\x00\x04\x03\x00\x00\x00\x00\x01\x00\x00\x00\x0d"
			for in, seen := bufio.NewReader(conn), ""; !strings.HasSuffix(seen, "{body}"); {
				part, err := in.ReadString('}')
				if seen = part; err != nil {
					return
				}
			}
			// Send raw HTTP/2 frames that reject the request with the error HTTP_1_1_REQUIRED, which must make the client fall back to HTTP/1.1.
			_, _ = io.WriteString(conn, settings+reset)
			_, _ = io.Copy(io.Discard, conn)
		},
	}
	server.StartTLS()
	defer server.Close()
	defer server.CloseClientConnections()
	roots := x509.NewCertPool()
	roots.AddCert(server.Certificate())
	calls := NewCallTransport(UpstreamLimits{
		RootCAs: roots, ClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &tls.Certificate{}, nil },
	})
	defer calls.CloseIdleConnections()
	for _, method := range []string{http.MethodPost, http.MethodPost, http.MethodDelete} {
		resp, err := calls.Do(t.Context(), &Call{Method: method, URL: server.URL, Header: http.Header{}, Body: buffer.Whole([]byte("{body}"))})
		if err != nil {
			t.Fatalf("%s: %v", method, err)
		}
		_ = resp.Body.Close()
	}
	if refused.Load() != 1 || served.Load() != 3 {
		t.Errorf("the server refused %d requests and served %d, want 1 and 3", refused.Load(), served.Load())
	}
}
