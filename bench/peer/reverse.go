package peer

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/http/httputil"
	"net/url"
	"os"
	"strings"
	"sync"

	"github.com/quic-go/quic-go/http3"

	"github.com/sallyport-gateway/sallyport/internal/testing/testnode"
)

// Reverse starts the baseline: httputil.ReverseProxy with pooled buffers and connections, behind the stock servers of net/http and quic-go.
// It checks nothing, and no Sallyport code is on the data path. Of the options, only OnAllAddresses applies.
func Reverse(o Options, upstream *Server) (*Server, error) {
	host := "127.0.0.1"
	if o.OnAllAddresses {
		host = "0.0.0.0"
	}
	return spawn("reverse proxy", "reverse", upstream.URL, upstream.CAFile, host)
}

// copyBuffers is an httputil.BufferPool. Without one, the proxy allocates a buffer for each response and takes a quarter more CPU.
type copyBuffers struct{ pool sync.Pool }

// copyBuffer has the size that httputil would allocate. A pointer to an array goes into a pool without an allocation, unlike a slice.
type copyBuffer [32 << 10]byte

func (c *copyBuffers) Get() []byte {
	if b, ok := c.pool.Get().(*copyBuffer); ok {
		return b[:]
	}
	return new(copyBuffer)[:]
}

func (c *copyBuffers) Put(b []byte) { c.pool.Put((*copyBuffer)(b)) }

func serveReverse(_ context.Context, args []string) (hello, error) {
	if len(args) != 3 {
		return hello{}, errors.New("reverse needs the upstream's URL, its CA file and the address to listen on")
	}
	to, err := url.Parse(args[0])
	if err != nil {
		return hello{}, fmt.Errorf("the upstream's address: %w", err)
	}
	roots, err := trusted(args[1])
	if err != nil {
		return hello{}, err
	}
	return listenPlainly(args[2], fullDuplex(newReverseProxy(to, roots)))
}

// fullDuplex keeps the HTTP/1.1 server from closing a request's body when the response begins. The proxy's last read of that body would
// fail, and break the response off (https://go.dev/issue/40747).
func fullDuplex(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.ProtoMajor == 1 {
			_ = http.NewResponseController(w).EnableFullDuplex() // net/http's own writer supports it
		}
		next.ServeHTTP(w, r)
	})
}

func newReverseProxy(upstream *url.URL, roots *x509.CertPool) *httputil.ReverseProxy {
	to := &url.URL{Scheme: upstream.Scheme, Host: upstream.Host}
	return &httputil.ReverseProxy{
		BufferPool: new(copyBuffers),
		Rewrite:    func(r *httputil.ProxyRequest) { r.SetURL(to) },
		Transport: &http.Transport{
			MaxIdleConnsPerHost: 256, // with the default of 2, most calls would open a new connection
			TLSClientConfig:     &tls.Config{RootCAs: roots},
			ForceAttemptHTTP2:   true, // restores the default, which setting TLSClientConfig turns off
			DisableCompression:  true, // the client's Accept-Encoding is passed on, and the proxy decompresses nothing
		},
		ErrorLog: slog.NewLogLogger(slog.DiscardHandler, slog.LevelInfo),
	}
}

// trusted loads the upstream's CA certificate, if there is one.
func trusted(file string) (*x509.CertPool, error) {
	if file == "" {
		return nil, nil
	}
	pem, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(pem)
	return roots, nil
}

// listenPlainly serves a handler with the default settings of net/http and quic-go.
func listenPlainly(host string, h http.Handler) (hello, error) {
	ca, config, err := certificate()
	if err != nil {
		return hello{}, err
	}
	address := testnode.FreeAddr()
	bound := strings.Replace(address, "127.0.0.1", host, 1)
	tcp, err := net.Listen("tcp", bound)
	if err != nil {
		return hello{}, err
	}
	udp, err := net.ListenPacket("udp", bound)
	if err != nil {
		return hello{}, err
	}
	overTCP, overQUIC := &http.Server{Handler: h, TLSConfig: config.Clone()}, &http3.Server{Handler: h, TLSConfig: config}
	go func() { _ = overTCP.ServeTLS(tcp, "", "") }() // both run until the process exits
	go func() { _ = overQUIC.Serve(udp) }()
	return hello{URL: "https://" + address + "/mcp", CA: ca.CertPEM()}, nil
}
