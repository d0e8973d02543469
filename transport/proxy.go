package transport

import (
	"bufio"
	"cmp"
	"context"
	"crypto/tls"
	"encoding/base64"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"time"

	"golang.org/x/net/proxy"

	"github.com/sallyport-gateway/sallyport/internal/task"
)

// ProxyOf returns the proxy that HTTPS_PROXY and NO_PROXY select for a request to an operator-configured server, or nil. Requests without
// TLS never use a proxy, because it could read their credentials.
func ProxyOf(r *http.Request) (*url.URL, error) {
	if r.URL.Scheme != "https" {
		return nil, nil
	}
	return http.ProxyFromEnvironment(r)
}

// ProxyError is an outbound proxy's refusal to open a tunnel.
type ProxyError struct {
	Proxy, Target string // each is HOST:PORT
	Status        int
}

func (e *ProxyError) Error() string {
	remedy := "check the proxy's rules, or add the host to NO_PROXY"
	switch {
	case e.Status == http.StatusProxyAuthRequired:
		remedy = "check the user and password in HTTPS_PROXY"
	case e.Status >= 500:
		remedy = "check that the proxy can reach the host"
	}
	return fmt.Sprintf("the outbound proxy %s refused the tunnel to %s with %d %s: %s",
		e.Proxy, e.Target, e.Status, http.StatusText(e.Status), remedy)
}

// CheckProxyResponse is the OnProxyConnectResponse of every http.Transport that uses a proxy. Without it, net/http reports a refusal as
// the bare status text, such as "Forbidden", which reads as if the server had sent it.
func CheckProxyResponse(_ context.Context, via *url.URL, connect *http.Request, resp *http.Response) error {
	if resp.StatusCode == http.StatusOK {
		return nil
	}
	return &ProxyError{Proxy: via.Host, Target: connect.Host, Status: resp.StatusCode}
}

// DialByProxy connects to an address (HOST:PORT) through the proxy that ProxyOf selects. The caller must use TLS on the connection.
func DialByProxy(ctx context.Context, network, address string) (net.Conn, error) {
	via, err := ProxyOf(&http.Request{URL: &url.URL{Scheme: "https", Host: address}})
	if err != nil {
		return nil, err
	}
	if via == nil {
		return new(net.Dialer).DialContext(ctx, network, address)
	}
	conn, err := dialVia(ctx, via, address)
	if err != nil && !errors.As(err, new(*ProxyError)) {
		return nil, fmt.Errorf("outbound proxy %s: %w", via.Host, err)
	}
	return conn, err
}

func dialVia(ctx context.Context, via *url.URL, address string) (net.Conn, error) {
	switch via.Scheme {
	case "http", "https":
		return dialTunnel(ctx, via, address)
	case "socks5", "socks5h":
		d, err := proxy.FromURL(via, new(net.Dialer))
		if err != nil {
			return nil, err
		}
		return d.(proxy.ContextDialer).DialContext(ctx, "tcp", address)
	}
	return nil, errors.New("the scheme must be http, https or socks5: correct HTTPS_PROXY")
}

// dialTunnel asks an HTTP proxy for a tunnel (RFC 9110 section 9.3.6).
func dialTunnel(ctx context.Context, via *url.URL, address string) (_ net.Conn, err error) {
	port := cmp.Or(via.Port(), map[string]string{"http": "80", "https": "443"}[via.Scheme])
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", net.JoinHostPort(via.Hostname(), port))
	if err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			_ = conn.Close()
		}
	}()
	stop := task.AfterDone(ctx, func() { _ = conn.SetDeadline(time.Unix(1, 0)) })
	defer stop()
	if via.Scheme == "https" {
		conn = tls.Client(conn, &tls.Config{ServerName: via.Hostname(), MinVersion: tls.VersionTLS12})
	}
	ask := &http.Request{Method: http.MethodConnect, URL: &url.URL{Opaque: address}, Host: address, Header: http.Header{}}
	if via.User != nil {
		password, _ := via.User.Password()
		ask.Header.Set("Proxy-Authorization", "Basic "+base64.StdEncoding.EncodeToString([]byte(via.User.Username()+":"+password)))
	}
	if err := ask.Write(conn); err != nil {
		return nil, err
	}
	answer := bufio.NewReader(conn)
	resp, err := http.ReadResponse(answer, ask)
	switch {
	case err != nil:
		return nil, err
	case resp.StatusCode != http.StatusOK:
		return nil, CheckProxyResponse(ctx, via, ask, resp)
	case answer.Buffered() > 0:
		return nil, errors.New("the proxy sent unexpected data after its response")
	case !stop():
		return nil, context.Cause(ctx)
	}
	return conn, nil
}
