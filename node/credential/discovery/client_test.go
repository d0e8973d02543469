package discovery

import (
	"bufio"
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/oauthmeta"
)

type dialFunc = func(ctx context.Context, network, address string) (net.Conn, error)

func TestBlockedAddressIsRefusedAtTheTimeOfDialling(t *testing.T) {
	var connections atomic.Int64
	count := func(_ net.Conn, state http.ConnState) {
		if state == http.StateNew {
			connections.Add(1)
		}
	}
	answer := http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		_, _ = io.WriteString(w, "{}")
	})
	secure, plain := httptest.NewUnstartedServer(answer), httptest.NewUnstartedServer(answer)
	secure.Config.ConnState, plain.Config.ConnState = count, count
	secure.StartTLS()
	plain.Start()
	defer secure.Close()
	defer plain.Close()
	trusting := (&site{Server: secure}).roots()

	port := func(s *httptest.Server) string { _, p, _ := net.SplitHostPort(s.Listener.Addr().String()); return p }
	guardedClient := New(Config{RootCAs: trusting})
	for _, address := range []string{
		secure.URL, plain.URL, "https://localhost:" + port(secure), "http://localhost:" + port(plain),
		"https://[::ffff:127.0.0.1]:" + port(secure), "http://[::ffff:127.0.0.1]:" + port(plain),
	} {
		var into struct{}
		if err := guardedClient.reader.Get(t.Context(), address, &into); !errors.Is(err, ErrAddress) {
			t.Errorf("%s: got %v, want ErrAddress", address, err)
		}
	}
	for name, dial := range map[string]dialFunc{"Dial": guardedClient.Dial, "DialPlain": guardedClient.DialPlain} {
		if _, err := dial(t.Context(), "tcp", secure.Listener.Addr().String()); !errors.Is(err, ErrAddress) {
			t.Errorf("%s: got %v, want ErrAddress", name, err)
		}
	}
	if n := connections.Load(); n != 0 {
		t.Errorf("%d connections were made, want 0", n)
	}
	allowing := New(Config{RootCAs: trusting, Allow: loopback})
	for _, address := range []string{secure.URL, plain.URL} {
		var into struct{}
		if err := allowing.reader.Get(t.Context(), address, &into); err != nil {
			t.Errorf("%s is allowed but was refused: %v", address, err)
		}
	}
	for name, dial := range map[string]dialFunc{"Dial": allowing.Dial, "DialPlain": allowing.DialPlain} {
		conn, err := dial(t.Context(), "tcp", plain.Listener.Addr().String())
		if err != nil {
			t.Fatalf("%s to an allowed address failed: %v", name, err)
		}
		conn.Close()
	}
	if err := New(Config{Allow: loopback}).reader.Get(t.Context(), secure.URL, &struct{}{}); err == nil {
		t.Error("a certificate from an unknown CA was accepted")
	}
}

func TestMalformedOAuthMetadataResponsesAreRefused(t *testing.T) {
	s := newSite(t)
	jsonOf := func(body string) http.HandlerFunc {
		return func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Type", "application/json; charset=utf-8")
			_, _ = io.WriteString(w, body)
		}
	}
	tests := map[string]struct {
		answer http.HandlerFunc
		want   string // text in the expected error, or empty for success
	}{
		"fine":      {jsonOf(`{"issuer":"x"}`), ""},
		"not found": {http.NotFound, "status 404"},
		"redirect": {func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/trap" {
				t.Error("the redirect was followed")
			}
			http.Redirect(w, r, "/trap", http.StatusFound)
		}, "status 302"},
		"HTML": {func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Type", "text/html")
			_, _ = io.WriteString(w, `{"issuer":"x"}`)
		}, `not JSON: "text/html"`},
		"compressed": {func(w http.ResponseWriter, r *http.Request) {
			if got := r.Header.Get("Accept-Encoding"); got != "identity" {
				t.Errorf("Accept-Encoding = %q, want identity", got)
			}
			w.Header().Set("Content-Encoding", "gzip")
			jsonOf(`{}`)(w, r)
		}, `encoded as "gzip"`},
		"largest":         {jsonOf(`{}` + strings.Repeat(" ", oauthmeta.MaxBytes-2)), ""},
		"too large":       {jsonOf(`{}` + strings.Repeat(" ", oauthmeta.MaxBytes-1)), "more than 524288 bytes"},
		"two documents":   {jsonOf(`{}{}`), "not a JSON object"},
		"twice":           {jsonOf(`{"issuer":"x","issuer":"y"}`), "not a JSON object"},
		"wrong type":      {jsonOf(`{"issuer":["x"]}`), "not a JSON object"},
		"array":           {jsonOf(`[]`), "not a JSON object"},
		"deep":            {jsonOf(`{"a":` + strings.Repeat("[", 100_000)), "not a JSON object"},
		"nothing":         {jsonOf(``), "not a JSON object"},
		"endless headers": {func(w http.ResponseWriter, _ *http.Request) { w.Header().Set("X", strings.Repeat("x", maxHeaderBytes)) }, "exceed"},
	}
	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			s.answerBy(test.answer)
			var m struct {
				Issuer string `json:"issuer"`
			}
			err := s.client.reader.Get(t.Context(), s.URL, &m)
			if (test.want == "" && err != nil) || (test.want != "" && (err == nil || !strings.Contains(err.Error(), test.want))) {
				t.Errorf("got %v, want %q", err, test.want)
			}
		})
	}
}

func TestOAuthMetadataFieldNamesAreCaseSensitive(t *testing.T) {
	s := newSite(t)
	s.put("/", `{"Issuer":"x"}`)
	var m ServerMetadata
	if err := s.client.reader.Get(t.Context(), s.URL+"/", &m); err != nil || m.Issuer != "" {
		t.Errorf("got issuer %q, %v, want none", m.Issuer, err)
	}
}

// On a busy machine, the request may time out before the handler runs. If it does run, closing the site waits for the client to hang up.
func TestMetadataRequestToASlowServerTimesOut(t *testing.T) {
	s := newSite(t)
	s.answerBy(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		_, _ = io.WriteString(w, `{"issuer":`)
		_ = http.NewResponseController(w).Flush()
		<-r.Context().Done()
	})
	client := New(Config{Allow: loopback, RootCAs: s.roots(), Timeout: 100 * time.Millisecond})
	if _, err := client.Server(t.Context(), s.URL); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("got %v, want a deadline that passed", err)
	}
}

func TestTransportRefusesInvalidURLsAndBlockedAddresses(t *testing.T) {
	for address, want := range map[string]string{
		"https://user@localhost/":   "user name",
		"ftp://localhost/":          `"ftp" instead of https`,
		"https://127.0.0.1:1/token": ErrAddress.Error(),
		"http://127.0.0.1:1/token":  ErrAddress.Error(),
	} {
		t.Run(address, func(t *testing.T) {
			body := &closed{Reader: strings.NewReader("grant_type=refresh_token")}
			req, err := http.NewRequestWithContext(t.Context(), http.MethodPost, address, body)
			if err != nil {
				t.Fatal(err)
			}
			resp, err := New(Config{}).Transport().RoundTrip(req)
			if err == nil {
				resp.Body.Close()
			}
			if err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("got %v, want %q", err, want)
			}
			if !body.closed.Load() {
				t.Error("the body was left open")
			}
		})
	}
}

type closed struct {
	io.Reader
	closed atomic.Bool
}

func (c *closed) Close() error { c.closed.Store(true); return nil }

// The test server answers one request. For any further request, it reads it and closes the connection. That would make net/http resend an
// idempotent request if the connection had been reused.
func TestTransportNeverRetriesARequest(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	var requests atomic.Int64
	go func() {
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			go func() {
				defer conn.Close()
				in := bufio.NewReader(conn)
				for {
					req, err := http.ReadRequest(in)
					if err != nil {
						return
					}
					_, _ = io.Copy(io.Discard, req.Body)
					if requests.Add(1) > 1 {
						return
					}
					_, _ = io.WriteString(conn, "HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n{}")
				}
			}()
		}
	}()
	client := &http.Client{Transport: New(Config{Allow: loopback}).Transport()}
	for i := range 2 {
		resp, err := client.Get("http://" + l.Addr().String())
		if err == nil {
			_, _ = io.Copy(io.Discard, resp.Body)
			resp.Body.Close()
		}
		if (err == nil) != (i == 0) {
			t.Errorf("request %d: err = %v, want only request 0 to succeed", i, err)
		}
	}
	if n := requests.Load(); n != 2 {
		t.Errorf("the server read %d requests, want 2", n)
	}
}
