package peer

import (
	"context"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/sallyport-gateway/sallyport/internal/pemfile"
	"github.com/sallyport-gateway/sallyport/internal/testing/testnode"
)

// Caddy starts Caddy as a reverse proxy for HTTP/3, HTTP/2 and HTTP/1.1. The binary must be beside this program or in PATH.
func Caddy(ctx context.Context, upstream *Server) (*Server, error) {
	return proxy(ctx, "caddy", "caddy", upstream, func(f files, at, to string) (string, []string) {
		trust := ""
		if upstream.CAFile != "" {
			trust = "tls_trust_pool file " + upstream.CAFile
		}
		return fmt.Sprintf(`{
	admin off
	auto_https off
	log {
		level ERROR
	}
}
%s {
	tls %s %s
	reverse_proxy %s {
		transport http {
			%s
		}
	}
}
`, "https://"+at, f.cert, f.key, to, trust), []string{"run", "--adapter", "caddyfile", "--config", f.config}
	})
}

// Nginx starts nginx, if it is installed, as a reverse proxy for HTTP/2 and HTTP/1.1.
func Nginx(ctx context.Context, upstream *Server) (*Server, error) {
	return proxy(ctx, "nginx", "nginx", upstream, func(f files, at, to string) (string, []string) {
		scheme, host, _ := strings.Cut(to, "://")
		trust := ""
		if upstream.CAFile != "" {
			trust = "proxy_ssl_trusted_certificate " + upstream.CAFile + "; proxy_ssl_verify on; proxy_ssl_name 127.0.0.1;"
		}
		return fmt.Sprintf(`daemon off; worker_processes auto; pid %[1]s/pid; error_log stderr crit;
events { worker_connections 4096; }
http {
	access_log off; client_body_temp_path %[1]s/body; proxy_temp_path %[1]s/proxy;
	fastcgi_temp_path %[1]s/f; uwsgi_temp_path %[1]s/u; scgi_temp_path %[1]s/s;
	keepalive_requests 100000000;
	upstream u { server %[2]s; keepalive 256; keepalive_requests 100000000; }
	server {
		listen %[3]s ssl http2; ssl_certificate %[4]s; ssl_certificate_key %[5]s;
		location / { proxy_pass %[6]s://u; proxy_http_version 1.1; proxy_set_header Connection ""; proxy_set_header Host %[2]s; %[7]s }
	}
}
`, f.dir, host, at, f.cert, f.key, scheme, trust), []string{"-p", f.dir, "-c", f.config}
	})
}

// files are the paths of a third-party proxy's configuration and certificate.
type files struct{ dir, config, cert, key string }

// ErrMissing means that a proxy's binary was not found.
var ErrMissing = errors.New("the program is not installed")

// proxy starts a third-party proxy. configure returns its configuration file and arguments.
func proxy(
	ctx context.Context, name, program string, upstream *Server, configure func(f files, at, to string) (config string, args []string),
) (*Server, error) {
	path, err := find(program)
	if err != nil {
		return nil, err
	}
	to, err := url.Parse(upstream.URL)
	if err != nil {
		return nil, err
	}
	dir, err := os.MkdirTemp("", "sallyport-bench-")
	if err != nil {
		return nil, err
	}
	s := &Server{Name: name, dir: dir}
	f := files{dir, filepath.Join(dir, "config"), filepath.Join(dir, "cert.pem"), filepath.Join(dir, "key.pem")}
	at := testnode.FreeAddr()
	s.URL = "https://" + at + "/mcp"
	config, args := configure(f, at, to.Scheme+"://"+to.Host)
	if err := errors.Join(s.certify(f), os.WriteFile(f.config, []byte(config), 0o600)); err != nil {
		return nil, errors.Join(err, os.RemoveAll(dir))
	}
	if err := s.start(path, args...); err != nil {
		return nil, errors.Join(err, os.RemoveAll(dir))
	}
	if err := s.awaitListener(ctx, at); err != nil {
		return nil, errors.Join(fmt.Errorf("start %s: %w: %s", name, err, &s.output), s.Close())
	}
	return s, nil
}

// find looks for a program beside this one, and in PATH.
func find(program string) (string, error) {
	if self, err := os.Executable(); err == nil {
		beside := filepath.Join(filepath.Dir(self), program)
		if st, err := os.Stat(beside); err == nil && st.Mode().IsRegular() {
			return beside, nil
		}
	}
	path, err := exec.LookPath(program)
	if err != nil {
		return "", fmt.Errorf("%s: %w", program, ErrMissing)
	}
	return path, nil
}

// certify writes a loopback certificate and its key, and sets s.Roots to its CA.
func (s *Server) certify(f files) error {
	ca, config, err := certificate()
	if err != nil {
		return err
	}
	s.Roots = x509.NewCertPool()
	s.Roots.AppendCertsFromPEM(ca.CertPEM())
	chain := pemfile.EncodeChain(config.Certificates[0].Certificate)
	key, err := x509.MarshalPKCS8PrivateKey(config.Certificates[0].PrivateKey)
	if err != nil {
		return err
	}
	return errors.Join(
		os.WriteFile(f.cert, chain, 0o600), os.WriteFile(f.key, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key}), 0o600),
	)
}

func (s *Server) awaitListener(ctx context.Context, at string) error {
	return testnode.Await(ctx, func(ctx context.Context) error {
		c, err := (&net.Dialer{}).DialContext(ctx, "tcp", at)
		if err != nil {
			return err
		}
		return c.Close()
	}, s.process)
}
