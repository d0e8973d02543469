//go:build interop

package interop

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/internal/testing/browsertest"
)

// browser is a person's browser: it keeps cookies, follows redirects, and sends
// the forms of pages as a browser without scripts does.
type browser struct {
	http   *browsertest.Browser
	public string // public is the host and port of the gateway's public URL.
	node   *node  // node receives the browser's requests for the gateway's public URL. Tests change it to switch nodes.
}

// newBrowser returns a browser that sends the requests for publicURL to a chosen node, as a load balancer would.
func newBrowser(t *testing.T, n *node, publicURL string) *browser {
	t.Helper()
	at, err := url.Parse(publicURL)
	if err != nil {
		t.Fatal(err)
	}
	b := &browser{public: at.Host, node: n}
	b.http = browsertest.New(&http.Transport{
		DialContext: b.dial,
		// Connections are not reused, because the test may switch the browser to another node between two requests.
		DisableKeepAlives: true,
		TLSClientConfig:   &tls.Config{RootCAs: n.roots},
	})
	return b
}

func (b *browser) dial(ctx context.Context, network, addr string) (net.Conn, error) {
	if addr == b.public {
		addr = strings.TrimPrefix(b.node.url, "https://")
	}
	var d net.Dialer
	return d.DialContext(ctx, network, addr)
}

// page is a web page that the test browser has loaded.
type page struct {
	at     *url.URL
	status int
	// next is the URL to which the page redirects automatically, or empty if there is none.
	next  string
	body  string
	forms []browsertest.Form
}

func (b *browser) open(ctx context.Context, address string) (*page, error) {
	return parsePage(b.http.Open(ctx, address))
}

// send submits the form f of page p with the values in filled, and returns the next page.
func (b *browser) send(ctx context.Context, p *page, f browsertest.Form, filled url.Values) (*page, error) {
	return parsePage(b.http.Submit(ctx, p.at, f, filled))
}

// submit finds the page's form whose action URL contains the given string, and submits it with the values in filled.
func (b *browser) submit(ctx context.Context, p *page, to string, filled url.Values) (*page, error) {
	f, err := p.form(to)
	if err != nil {
		return nil, err
	}
	return b.send(ctx, p, f, filled)
}

func (b *browser) load(req *http.Request) (*page, error) { return parsePage(b.http.Load(req)) }

func parsePage(loaded *browsertest.Page, err error) (*page, error) {
	if err != nil {
		return nil, err
	}
	forms, err := browsertest.Forms(loaded.Source)
	if err != nil {
		return nil, err
	}
	return &page{at: loaded.Request.URL, status: loaded.StatusCode, next: loaded.ImmediateRefresh(), body: loaded.Source, forms: forms}, nil
}

// form returns the first form on the page whose action URL contains the given string.
func (p *page) form(to string) (browsertest.Form, error) {
	for _, f := range p.forms {
		if strings.Contains(f.Action, to) {
			return f, nil
		}
	}
	return browsertest.Form{}, fmt.Errorf("no form to %s on %s", to, p)
}

func (p *page) String() string {
	return fmt.Sprintf("the page at %s, status %d:\n%s", p.at.Redacted(), p.status, text(p.body))
}

var tags = regexp.MustCompile(`(?s)<style.*?</style>|<[^>]*>|\n\s*`)

func text(markup string) string {
	return strings.Join(strings.Fields(tags.ReplaceAllString(markup, " ")), " ")
}

// agree fills in the sign-in and consent forms of an identity provider (oidc-provider or LemonLDAP::NG), until the
// provider redirects the browser away.
func (b *browser) agree(ctx context.Context, p *page, user string) (*page, error) {
	const most = 5
	for range most {
		action := "/interaction/"
		// The identity provider LemonLDAP::NG shows its forms at this path. There the first form is used, whatever its action.
		if p.at.Path == "/oauth2/authorize" {
			action = ""
		} else if !strings.HasPrefix(p.at.Path, action) {
			return p, nil
		}
		f, err := p.form(action)
		if err != nil {
			return nil, err
		}
		filled := url.Values{}
		if f.Hidden.Get("prompt") == "login" {
			filled = url.Values{"login": {user}, "password": {"any"}}
		} else if action == "" && !f.Hidden.Has("confirm") {
			filled = url.Values{"user": {user}, "password": {user}}
		}
		if p, err = b.send(ctx, p, f, filled); err != nil {
			return nil, err
		}
	}
	return nil, fmt.Errorf("after %d forms it still asks: %s", most, p)
}

// login opens a page of the gateway that requires a sign-in, signs in as the user at the identity provider, and returns that page.
func (b *browser) login(ctx context.Context, address, user string) (*page, error) {
	p, err := b.open(ctx, address)
	if err != nil {
		return nil, err
	}
	if p, err = b.agree(ctx, p, user); err != nil {
		return nil, err
	}
	if p.at.Host != b.public || p.status != http.StatusOK {
		return nil, fmt.Errorf("sign in: %s", p)
	}
	return p, nil
}

// consent submits the gateway's form for connecting an account, and follows the redirect to the upstream's authorization server.
func (b *browser) consent(ctx context.Context, p *page) (*page, error) {
	f, err := p.form("/connect/")
	if err != nil {
		return nil, err
	}
	if p, err = b.send(ctx, p, f, url.Values{"do": {"connect"}}); err != nil {
		return nil, err
	}
	if p.next == "" {
		return nil, fmt.Errorf("consent leads nowhere: %s", p)
	}
	return b.open(ctx, p.next)
}

// connected returns nil if this is the gateway's page that confirms that the user's account at an upstream is connected.
func (p *page) connected() error {
	if p.status == http.StatusOK && strings.HasPrefix(p.at.Path, "/callback") && strings.Contains(p.body, "is connected</h1>") {
		return nil
	}
	return fmt.Errorf("not connected: %s", p)
}
