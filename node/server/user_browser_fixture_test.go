package server

import (
	"crypto/tls"
	"maps"
	"net/http"
	"net/url"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/internal/testing/browsertest"
	"github.com/sallyport-gateway/sallyport/internal/testing/oauthtest"
)

// publicAddress is the cluster's public URL in tests. Its name does not resolve.
const publicAddress = "https://gateway.example"

// browser simulates a user's browser. The test chooses which node receives its requests for the public address.
type browser struct {
	t      *testing.T
	client *browsertest.Browser
	// This function chooses the node that receives the request for a path.
	to func(path string) *fixture
	// The field fill holds the values that the user types into forms.
	fill url.Values
}

// page is what a browser shows at the end of all redirects.
type page struct {
	*http.Response
	text string
}

// publicTransport is a transport that routes requests for the public address to a node.
type publicTransport struct {
	http.RoundTripper
	b *browser
}

// RoundTrip implements http.RoundTripper.
func (p publicTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	if !strings.HasPrefix(r.URL.String(), publicAddress+"/") {
		return p.RoundTripper.RoundTrip(r)
	}
	node, err := url.Parse(p.b.to(r.URL.Path).URL())
	if err != nil {
		return nil, err
	}
	next := r.Clone(r.Context())
	next.URL.Host, next.Host = node.Host, r.URL.Host
	resp, err := p.RoundTripper.RoundTrip(next)
	if resp != nil {
		resp.Request = r
	}
	return resp, err
}

// newBrowser opens a browser that reaches everything through one node.
func newBrowser(t *testing.T, idp *oauthtest.Provider, node *fixture) *browser {
	t.Helper()
	roots := node.roots.Clone()
	roots.AddCert(idp.Server.Certificate())
	b := &browser{t: t, to: func(string) *fixture { return node }}
	rt := &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}, ForceAttemptHTTP2: true}
	cleanUp(t, rt.CloseIdleConnections)
	b.client = browsertest.New(publicTransport{rt, b})
	b.client.Origin = publicAddress
	b.client.StopAtRedirects()
	return b
}

// open loads a URL or a path of the gateway, and follows the redirects.
func (b *browser) open(address string) page {
	b.t.Helper()
	if strings.HasPrefix(address, "/") {
		address = publicAddress + address
	}
	return b.followFrom(b.client.Open(b.t.Context(), address))
}

// follow sends a request, and follows the redirects.
func (b *browser) follow(r *http.Request) page {
	b.t.Helper()
	return b.followFrom(b.client.Load(r))
}

// followFrom takes the result of a request, and follows its redirects and Refresh headers to the last page.
func (b *browser) followFrom(p *browsertest.Page, err error) page {
	b.t.Helper()
	const maxRequests = 12
	for requests := 1; err == nil && p.Next() != ""; requests++ {
		next, parseErr := p.Request.URL.Parse(p.Next())
		if parseErr != nil {
			b.t.Fatalf("%s redirects to the invalid URL %q: %v", p.Request.URL, p.Next(), parseErr)
		}
		if requests == maxRequests {
			b.t.Fatalf("too many redirects, the last to %s", next)
		}
		p, err = b.client.Open(b.t.Context(), next.String())
	}
	if err != nil {
		b.t.Fatal(err)
	}
	return page{p.Response, p.Source}
}

// load sends one request and returns its page, without following redirects.
func (b *browser) load(r *http.Request) page {
	b.t.Helper()
	p, err := b.client.Load(r)
	if err != nil {
		b.t.Fatalf("%s %s failed: %v", r.Method, r.URL, err)
	}
	return page{p.Response, p.Source}
}

// press submits the form with the given button, and follows the redirects.
func (b *browser) press(p page, button string) page {
	b.t.Helper()
	form, err := browsertest.FormWithButton(p.text, button)
	if err != nil {
		b.t.Fatalf("%s: %v: %d %s", p.Request.URL, err, p.StatusCode, p.text)
	}
	filled := url.Values{"do": {button}}
	maps.Copy(filled, b.fill)
	return b.followFrom(b.client.Submit(b.t.Context(), p.Request.URL, form, filled))
}

// connect opens a link for connecting the user's account at the upstream "crm", gives consent, and expects the confirmation page.
func (b *browser) connect(link string) {
	b.t.Helper()
	b.assertPage(b.press(b.open(link), "connect"), http.StatusOK, "can use <strong>crm</strong> for you now")
}

// assertPage checks that a page has the given status and contains the given text.
func (b *browser) assertPage(p page, status int, says string) {
	b.t.Helper()
	if p.StatusCode != status || !strings.Contains(p.text, says) {
		b.t.Errorf("%s shows %d, want %d and %q:\n%s", p.Request.URL, p.StatusCode, status, says, p.text)
	}
}

// signInBehaviour returns the setting with which the fake identity provider signs in the given user.
func signInBehaviour(subject string) oauthtest.Behaviour {
	return oauthtest.Behaviour{Subject: subject}
}
