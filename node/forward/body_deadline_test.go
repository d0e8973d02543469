package forward

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"net"
	"net/http"
	"testing"
	"testing/synctest"
	"time"
)

// oneConnection is a fake net.Listener whose Accept returns the connections that the test sends on the channel.
type oneConnection chan net.Conn

func (l oneConnection) Accept() (net.Conn, error) {
	if conn, ok := <-l; ok {
		return conn, nil
	}
	return nil, net.ErrClosed
}

func (oneConnection) Close() error   { return nil }
func (oneConnection) Addr() net.Addr { return &net.TCPAddr{} }

func TestConnectionStaysUsableAfterAHandlerOutlastsTheBodyReadDeadline(t *testing.T) {
	for _, test := range []struct{ name, path, body string }{
		{"the handler is the first to read", "/", "{}"},
		{"the body is empty", "/", ""},
		{"the body was read for forwarding", "/forwarded", "{}"},
		{"the body was read for authorization", "/authorized", "{}"},
	} {
		t.Run(test.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				buffer := func(r *http.Request, path string) {
					if r.URL.Path == path {
						body, _ := io.ReadAll(r.Body)
						r.Body = io.NopCloser(bytes.NewReader(body))
					}
				}
				slow := confineReadDeadline(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
					buffer(r, "/authorized")
					_ = http.NewResponseController(w).SetReadDeadline(time.Now().Add(5 * time.Second))
					_, _ = io.ReadAll(r.Body)
					time.Sleep(8 * time.Second)
					fmt.Fprint(w, r.Context().Err())
				}))
				client, server := net.Pipe()
				defer client.Close()
				listener := make(oneConnection, 1)
				listener <- server
				close(listener)
				go http.Serve(listener, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
					buffer(r, "/forwarded")
					slow.ServeHTTP(w, r)
				}))
				for i, in := 1, bufio.NewReader(client); i <= 2; i++ {
					fmt.Fprintf(client, "POST %s HTTP/1.1\r\nHost: h\r\nContent-Length: %d\r\n\r\n%s", test.path, len(test.body), test.body)
					resp, err := http.ReadResponse(in, nil)
					if err != nil {
						t.Fatal(err)
					}
					if got, _ := io.ReadAll(resp.Body); string(got) != "<nil>" {
						t.Errorf("the context of request %d has the error %q, want none", i, got)
					}
				}
			})
		})
	}
}
