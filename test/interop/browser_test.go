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
	node   *node  // This node receives the requests for the public URL.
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
		DialContext:       b.dial,
		DisableKeepAlives: true, // The next request may have to go to another node.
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

// page is what a browser shows.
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

// send fills a form in and sends it.
func (b *browser) send(ctx context.Context, p *page, f browsertest.Form, filled url.Values) (*page, error) {
	return parsePage(b.http.Submit(ctx, p.at, f, filled))
}

// submit sends the page's form whose address contains a text.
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

// form returns the page's form whose action URL contains the text to.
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

// agree fills in the sign-in and consent forms of oidc-provider or LemonLDAP::NG, until the server redirects the browser.
func (b *browser) agree(ctx context.Context, p *page, user string) (*page, error) {
	const most = 5
	for range most {
		action := "/interaction/"
		if p.at.Path == "/oauth2/authorize" { // This is the path of LemonLDAP::NG's form.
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

// login opens a page of the gateway and signs in for it.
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

// consent submits the form of a connect page, and follows the redirects.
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

// connected reports whether a page says that an upstream is connected.
func (p *page) connected() error {
	if p.status == http.StatusOK && strings.HasPrefix(p.at.Path, "/callback") && strings.Contains(p.body, "is connected</h1>") {
		return nil
	}
	return fmt.Errorf("not connected: %s", p)
}
