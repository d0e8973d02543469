package peer

import (
	"bufio"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/url"
	"strconv"
	"sync"

	"github.com/sallyport-gateway/sallyport/transport"
)

// Raw starts the cheapest possible proxy, as a lower bound: the gateway's listener, with a handler that copies bytes over HTTP/1.1.
func Raw(upstream *Server) (*Server, error) { return spawn("raw copy", "raw", upstream.URL) }

// rawProxy forwards requests to one upstream with a minimal HTTP/1.1 client and pooled connections.
type rawProxy struct {
	host, path string
	idle       sync.Pool // idle connections to the upstream, of type *rawConn
}

type rawConn struct {
	net.Conn
	in *bufio.Reader
}

func serveRaw(_ context.Context, args []string) (hello, error) {
	to, err := url.Parse(args[0])
	if err != nil {
		return hello{}, fmt.Errorf("the upstream's address: %w", err)
	}
	if to.Scheme != "http" {
		return hello{}, errors.New("the raw copy proxy does not support TLS to the upstream")
	}
	return listen(&rawProxy{host: to.Host, path: to.Path})
}

// listen serves a handler with the same listener as a node.
func listen(h http.Handler) (hello, error) {
	ca, config, err := certificate()
	if err != nil {
		return hello{}, err
	}
	s, err := transport.Listen(transport.ServerConfig{
		Addr: "127.0.0.1:0", Handler: h, Logger: slog.New(slog.DiscardHandler),
		GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return &config.Certificates[0], nil },
	})
	if err != nil {
		return hello{}, err
	}
	go func() { _ = s.Serve() }() // runs until the process exits
	return hello{URL: "https://" + s.Addr().String() + "/mcp", CA: ca.CertPEM()}, nil
}

func (p *rawProxy) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return
	}
	c, _ := p.idle.Get().(*rawConn)
	if c == nil {
		conn, err := net.Dial("tcp", p.host)
		if err != nil {
			w.WriteHeader(http.StatusBadGateway)
			return
		}
		c = &rawConn{conn, bufio.NewReader(conn)}
	}
	answer, err := c.exchange(p, body)
	if err != nil {
		_ = c.Close()
		w.WriteHeader(http.StatusBadGateway)
		return
	}
	p.idle.Put(c)
	w.Header()["Content-Type"] = []string{"application/json"}
	_, _ = w.Write(answer) // the client may have disconnected
}

func (c *rawConn) exchange(p *rawProxy, body []byte) ([]byte, error) {
	request := append(
		make([]byte, 0, 256+len(body)), "POST "+p.path+" HTTP/1.1\r\nHost: "+p.host+"\r\nContent-Type: application/json\r\nContent-Length: "...,
	)
	request = append(append(strconv.AppendInt(request, int64(len(body)), 10), "\r\n\r\n"...), body...)
	if _, err := c.Write(request); err != nil {
		return nil, err
	}
	resp, err := http.ReadResponse(c.in, nil)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	return io.ReadAll(resp.Body)
}
