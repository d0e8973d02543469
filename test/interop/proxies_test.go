//go:build interop

package interop

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"html"
	"net"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/modelcontextprotocol/go-sdk/mcp"
	"github.com/modelcontextprotocol/go-sdk/oauthex"

	"github.com/sallyport-gateway/sallyport/api/mcpclient"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/testing/oauthtest"
	"github.com/sallyport-gateway/sallyport/internal/testing/testnode"
)

// clientAddress is the source IP address of the tests' clients. It differs from the reverse proxy's 127.0.0.1, so that tests can tell
// which of the two the gateway records.
const clientAddress = "127.0.0.7"

// nthClientAddress returns further source addresses, which a load balancer spreads over the nodes.
func nthClientAddress(n int) string { return fmt.Sprint("127.0.1.", n+1) }

// proxied is a fixture of three nodes, a voter and two edges, behind a reverse proxy that clients reach at localhost.
type proxied struct {
	voter        *node
	edge         *node // Tests kill this edge.
	otherEdge    *node
	flags        []string
	certificate  *certificate // A proxy that terminates TLS presents this certificate.
	address, url string       // Clients reach the proxy at this address and URL.
	bank         *bank
	release      func() // release lets the upstream's blocked calls finish.
}

func startProxied(t *testing.T, flags ...string) *proxied {
	p := &proxied{address: testnode.FreeAddr()}
	p.url = "https://" + strings.Replace(p.address, "127.0.0.1", "localhost", 1)
	p.voter = launchNode(t, "start", "--bootstrap", "--advertise", p.url)
	p.voter.readAdmin(t)
	p.voter.serve(t, startEcho(t))
	held, release := context.WithCancel(t.Context())
	p.bank, p.release = startBank(t, p.voter, func() { <-held.Done() }), release
	p.voter.issue(t)
	p.edge = p.joinEdge(t)
	p.otherEdge = p.joinEdge(t)
	p.certificate = newCertificate(t, "localhost", nil)
	p.voter.roots.AddCert(p.certificate.Certificate)
	// The nodes get their proxy flags in a restart after the setup, because a node that expects the PROXY protocol refuses the test's direct
	// connections. For the same reason, readiness is checked on the metrics port.
	p.flags = slices.Concat(flags, []string{"--advertise", p.url, "--trusted-proxies", "127.0.0.1/32", "--alt-svc", "off"})
	for _, n := range []*node{p.otherEdge, p.edge, p.voter} {
		n.end(t, syscall.SIGTERM)
	}
	for _, n := range []*node{p.voter, p.edge, p.otherEdge} {
		p.restart(t, n)
	}
	return p
}

func (p *proxied) joinEdge(t *testing.T) *node {
	ticket := strings.TrimSpace(p.voter.sallyport(t, "node", "token", "create", "--role", "edge"))
	return launchNode(t, "join", "--token", ticket, "--advertise", p.url, p.voter.Cluster)
}

func (p *proxied) restart(t *testing.T, n *node) {
	n.process = background(t, nil, n.program, n.Args("start", p.flags...)...)
	n.await(t, "readiness", func() error { return wantOK(http.DefaultClient, "http://"+n.Ops+"/readyz") })
}

// recipe returns a configuration from the manual, with the fixture's addresses and files, and with the further replacements in oldNew.
func (p *proxied) recipe(t *testing.T, language string, oldNew ...string) string {
	return printedConfiguration(t, language, append(oldNew, "gateway.example", "localhost", "/etc/sallyport/ca.pem", p.voter.CAFile(),
		"10.0.0.11:8443", p.voter.Public, "10.0.0.12:8443", p.edge.Public, "10.0.0.13:8443", p.otherEdge.Public)...)
}

func wantOK(client *http.Client, address string) error {
	resp, err := client.Get(address)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return fmt.Errorf("%s responds with %s, want 200", address, resp.Status)
	}
	return nil
}

func (p *proxied) transport() *http.Transport { return p.transportFrom(clientAddress) }

func (p *proxied) transportFrom(address string) *http.Transport {
	dialer := &net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(address)}}
	return &http.Transport{DialContext: dialer.DialContext, TLSClientConfig: &tls.Config{RootCAs: p.voter.roots}, DisableKeepAlives: true}
}

func (p *proxied) ready() error {
	return wantOK(&http.Client{Transport: p.transport()}, p.url+"/readyz")
}

func (p *proxied) sallyport(t *testing.T, args ...string) string {
	t.Helper()
	printed, err := run(t, nil, p.voter.program, append(args, "--data-dir", p.voter.Dir)...)
	if err != nil {
		t.Fatal(err)
	}
	return printed
}

// checkCalls checks that large calls and streamed responses pass through the reverse proxy, and that the gateway sees the client's real
// address. It then checks calls during and after the death of one node.
func (p *proxied) checkCalls(t *testing.T, proxy *process) {
	proxy.await(t, "a node behind the proxy", p.ready)
	progress := make(chan struct{}, 1)
	session := connectEcho(t, p.url+"/mcp/everything", p.voter.token, p.transport(), &mcp.ClientOptions{
		ProgressNotificationHandler: func(context.Context, *mcp.ProgressNotificationClientRequest) { progress <- struct{}{} },
	})
	echo := func(text string) {
		t.Helper()
		result, err := session.CallTool(t.Context(), &mcp.CallToolParams{Name: "echo", Arguments: echoArguments{text}})
		if err != nil || result.Content[0].(*mcp.TextContent).Text != digest(text) {
			t.Fatalf("a call with %d bytes got %+v, %v; want their digest", len(text), result, err)
		}
	}
	echo(strings.Repeat("x", 3<<20))

	ctx, cancel := context.WithTimeout(t.Context(), deadline)
	defer cancel()
	go func() {
		_, _ = session.CallTool(ctx, &mcp.CallToolParams{Name: "wait", Meta: mcp.Meta{"progressToken": 1}})
	}()
	receive(ctx, t, progress, "the progress of a call that is still running")
	cancel()

	p.killEdgeDuringCalls(t)
	for range 4 {
		echo("after the loss of a node")
	}
	got := p.sallyport(t, "audit", "search", "--item", "echo", "--kind", "use", "-o", "json")
	if n := strings.Count(got, `"`+clientAddress+`"`); n < 4 {
		t.Errorf("%d records have the client's address %s, want at least 4: %s", n, clientAddress, got)
	}
}

// killEdgeDuringCalls kills the edge node during tool calls, and checks that the reverse proxy does not retry them at another node. The
// calls use both new and reused connections, because a proxy may assume that a failure on a reused connection is safe to retry.
func (p *proxied) killEdgeDuringCalls(t *testing.T) {
	const calls = 30 // Each has its own address, so that some reach the edge.
	for i := range calls / 2 {
		client := &http.Client{Transport: p.transportFrom(nthClientAddress(i))}
		await(t, "a node behind the proxy", func() error { return wantOK(client, p.url+"/readyz") })
	}
	var callers sync.WaitGroup
	var failed atomic.Int32
	defer callers.Wait()
	defer p.release()
	for i := range calls {
		caller := mcpclient.Client{
			Transport: p.transportFrom(nthClientAddress(i)), Endpoint: p.url + "/mcp/bank", Token: crypto.SecretString(p.voter.token),
		}
		callers.Go(func() {
			if _, err := caller.CallTool(t.Context(), "pay", fmt.Appendf(nil, `{"text":"%d"}`, i)); err != nil {
				failed.Add(1)
				if !strings.Contains(err.Error(), "the call may have run") {
					t.Errorf("call %d failed with %q, want the warning that it may have run", i, err)
				}
			}
		})
	}
	await(t, "all calls to run", func() error {
		if n := p.bank.total(); n < calls {
			return fmt.Errorf("%d of %d run", n, calls)
		}
		return nil
	})
	p.edge.end(t, syscall.SIGKILL)
	await(t, "the proxy to notice the loss", func() error {
		if failed.Load() == 0 && p.bank.total() == calls {
			return errors.New("no call has failed or been repeated")
		}
		return nil
	})
	p.release()
	callers.Wait()
	p.bank.wantEachOnce(t, calls)
}

// haproxyEdgeDown is what HAProxy logs when the edge has failed its health checks.
const haproxyEdgeDown = "sallyport/b is DOWN"

func (p *proxied) haproxyRecipe(t *testing.T) string {
	return p.recipe(t, "haproxy", "bind :443", "bind "+p.address)
}

func (p *proxied) startHAProxy(t *testing.T, recipe string) *process {
	return startService(t, "haproxy", p.address, "-db", "-n", "100", "-f", writeTemp(t, "haproxy.cfg", recipe))
}

func TestGatewayWorksBehindHAProxy(t *testing.T) {
	t.Parallel()
	p := startProxied(t, "--proxy-protocol")
	haproxy := p.startHAProxy(t, p.haproxyRecipe(t))
	p.checkCalls(t, haproxy)
	if _, err := haproxy.AwaitLine(haproxy.printed, haproxyEdgeDown); err != nil {
		t.Fatal(err)
	}
	haproxy.await(t, "the node that passes the health check", p.ready)
}

// nginxFrame is the template of a complete nginx.conf. Its arguments are a directory for nginx's files, and the configuration from the
// manual. Its proxy_next_upstream simulates an unsafe site-wide retry setting, which the manual's configuration must override.
const nginxFrame = `
daemon off; master_process off; pid %[1]s/pid; error_log stderr;
events {}
http {
    access_log off; client_body_temp_path %[1]s; proxy_temp_path %[1]s;
    fastcgi_temp_path %[1]s; uwsgi_temp_path %[1]s; scgi_temp_path %[1]s;
    proxy_next_upstream error timeout non_idempotent;
    %[2]s
}`

func (p *proxied) nginxRecipe(t *testing.T) string {
	return p.recipe(t, "nginx", "listen 443", "listen "+p.address,
		"/etc/nginx/gateway.pem", p.certificate.certFile, "/etc/nginx/gateway.key", p.certificate.keyFile)
}

func (p *proxied) startNginx(t *testing.T, recipe string) *process {
	file := writeTemp(t, "nginx.conf", fmt.Sprintf(nginxFrame, t.TempDir(), recipe))
	return startService(t, "nginx", p.address, "-e", "stderr", "-c", file)
}

func TestGatewayWorksBehindNginx(t *testing.T) {
	t.Parallel()
	p := startProxied(t)
	p.checkCalls(t, p.startNginx(t, p.nginxRecipe(t)))
	p.checkSignIn(t)
}

// caddyOptions keep Caddy on its one loopback port, and keep it from ordering certificates.
const caddyOptions = `{
    admin off
    auto_https off
    default_bind 127.0.0.1
    grace_period 1s
}
`

func (p *proxied) caddyRecipe(t *testing.T) string {
	site := fmt.Sprintf("%s {\n    tls %s %s", p.url, p.certificate.certFile, p.certificate.keyFile)
	return p.recipe(t, "caddyfile", "gateway.example {", site)
}

func (p *proxied) startCaddy(t *testing.T, recipe string) *process {
	file := writeTemp(t, "Caddyfile", caddyOptions+recipe)
	return background(t, []string{"XDG_DATA_HOME=" + t.TempDir()}, condaProgram(t, "caddy", "caddy"), "run", "--config", file)
}

func TestGatewayWorksBehindCaddy(t *testing.T) {
	t.Parallel()
	p := startProxied(t)
	p.checkCalls(t, p.startCaddy(t, p.caddyRecipe(t)))
	p.checkSignIn(t)
	p.checkHostIsPreserved(t)
}

// checkHostIsPreserved checks that the reverse proxy passes the client's Host header on, while the node also advertises its direct
// address. If the proxy sent that address as the Host, the OAuth resource metadata would name the wrong URL, and clients would refuse to
// sign in (RFC 9728, section 3.3).
func (p *proxied) checkHostIsPreserved(t *testing.T) {
	p.otherEdge.end(t, syscall.SIGTERM) // The proxy must choose the voter.
	p.voter.end(t, syscall.SIGTERM)
	p.voter.restart(t, "--advertise", p.voter.url)
	client := &http.Client{Transport: p.transport()}
	for _, base := range []string{p.voter.url, p.url} {
		await(t, "the resource metadata of "+base, func() error {
			_, err := oauthex.GetProtectedResourceMetadata(t.Context(), base+"/.well-known/oauth-protected-resource/mcp", base+"/mcp", client)
			return err
		})
	}
}

// withIdentityProvider is a YAML template. Its arguments are the gateway's public URL, and the identity provider's issuer URL, client id,
// client secret and CA certificate.
const withIdentityProvider = `
apiVersion: sallyport/v1
kind: Cluster
metadata: {name: default}
spec: {publicURL: %q, networks: [127.0.0.0/8]}
---
apiVersion: sallyport/v1
kind: IdentityProvider
metadata: {name: corp}
spec: {issuer: %q, clientID: %q, clientSecret: %q, caCert: %q}
`

var metaRefresh = regexp.MustCompile(`http-equiv="refresh" content="0; url=([^"]+)"`)

// checkSignIn checks that sign-ins stay within the reverse proxy's limits on header sizes. It abandons 20 sign-ins in one browser, and
// then signs in and out with a large ID token.
func (p *proxied) checkSignIn(t *testing.T) {
	provider := oauthtest.NewProvider(t, p.url+"/callback")
	provider.Behave(oauthtest.Behaviour{Claims: func(claims map[string]any) {
		claims["groups"] = slices.Repeat([]string{strings.Repeat("g", 36)}, 90)
	}})
	p.voter.roots.AppendCertsFromPEM(provider.CA())
	p.sallyport(t, "apply", "-f", writeTemp(t, "provider.yaml",
		fmt.Sprintf(withIdentityProvider, p.url, provider.Issuer(), oauthtest.ClientID, oauthtest.ClientSecret, provider.CA())))
	b := newBrowser(t, p.voter, p.url)
	b.http.Transport = p.transport()

	b.http.CheckRedirect = func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	for i := range 20 {
		// Pad the OAuth parameter "state" to 1900 bytes in half of the sign-ins. The manual promises that an authorization URL of 2 KiB works.
		state := strings.Repeat("s", i%2*1900)
		page, err := b.open(t.Context(), p.url+"/login?return="+url.QueryEscape("/oauth/authorize?state="+state))
		if err != nil || page.status != http.StatusSeeOther {
			t.Fatalf("sign-in %d got %v, %v; want a redirect", i, page, err)
		}
	}
	b.http.CheckRedirect = nil
	page, err := b.login(t.Context(), p.url+"/connect", "alice")
	if err != nil {
		t.Fatal(err)
	}
	signOut, err := page.form("/logout")
	if err == nil {
		page, err = b.send(t.Context(), page, signOut, url.Values{})
	}
	if err != nil {
		t.Fatal(err)
	}
	if next := metaRefresh.FindStringSubmatch(page.body); next == nil || !strings.Contains(html.UnescapeString(next[1]), "id_token_hint=") {
		t.Errorf("signing out got %s, want a redirect with the ID token", page)
	}
}
