package server

import (
	"crypto/tls"
	"html"
	"io"
	"maps"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"regexp"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/internal/testing/oauthtest"
)

// publicAddress is the cluster's public URL in tests. Its name does not resolve.
const publicAddress = "https://gateway.example"

// browser is a person's browser. The public address leads it to the node of its choice.
type browser struct {
	t      *testing.T
	client *http.Client
	// to says which node serves a path.
	to func(path string) *fixture
	// fill holds the values that the user types into forms.
	fill url.Values
}

// page is what a browser shows at the end of all redirects.
type page struct {
	*http.Response
	text string
}

// publicly takes requests for the public address to nodes.
type publicly struct {
	http.RoundTripper
	b *browser
}

// RoundTrip implements http.RoundTripper.
func (p publicly) RoundTrip(r *http.Request) (*http.Response, error) {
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
	jar, err := cookiejar.New(nil)
	if err != nil {
		t.Fatal(err)
	}
	roots := node.roots.Clone()
	roots.AddCert(idp.Server.Certificate())
	b := &browser{t: t, to: func(string) *fixture { return node }}
	rt := &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}, ForceAttemptHTTP2: true}
	cleanUp(t, rt.CloseIdleConnections)
	b.client = &http.Client{
		Jar: jar, Transport: publicly{rt, b}, CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
	return b
}

// open loads a URL or a path of the gateway, and follows the redirects.
func (b *browser) open(address string) page {
	b.t.Helper()
	if strings.HasPrefix(address, "/") {
		address = publicAddress + address
	}
	r, err := http.NewRequestWithContext(b.t.Context(), http.MethodGet, address, nil)
	if err != nil {
		b.t.Fatal(err)
	}
	return b.follow(r)
}

func (b *browser) follow(r *http.Request) page {
	b.t.Helper()
	for range 12 {
		p := b.load(r)
		next := p.Header.Get("Location")
		if p.StatusCode/100 != 3 {
			_, next, _ = strings.Cut(p.Header.Get("Refresh"), "url=")
		}
		if next == "" {
			return p
		}
		at, err := p.Request.URL.Parse(next)
		if err != nil {
			b.t.Fatalf("%s redirects to the invalid URL %q: %v", p.Request.URL, next, err)
		}
		if r, err = http.NewRequestWithContext(b.t.Context(), http.MethodGet, at.String(), nil); err != nil {
			b.t.Fatal(err)
		}
	}
	b.t.Fatalf("too many redirects, the last to %s", r.URL)
	return page{}
}

// load makes one request.
func (b *browser) load(r *http.Request) page {
	b.t.Helper()
	resp, err := b.client.Do(r)
	if err != nil {
		b.t.Fatalf("%s %s failed: %v", r.Method, r.URL, err)
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err != nil {
		b.t.Fatalf("%s %s failed: %v", r.Method, r.URL, err)
	}
	return page{resp, string(text)}
}

var (
	formPattern  = regexp.MustCompile(`(?s)<form method="post" action="([^"]*)">(.*?)</form>`)
	inputPattern = regexp.MustCompile(`<input type="hidden" name="([^"]*)" value="([^"]*)">`)
)

// press submits the form with the given button, and follows the redirects.
func (b *browser) press(p page, button string) page {
	b.t.Helper()
	for _, form := range formPattern.FindAllStringSubmatch(p.text, -1) {
		if !strings.Contains(form[2], `value="`+button+`"`) {
			continue
		}
		values := url.Values{"do": {button}}
		for _, input := range inputPattern.FindAllStringSubmatch(form[2], -1) {
			values.Set(input[1], html.UnescapeString(input[2]))
		}
		maps.Copy(values, b.fill)
		at, err := p.Request.URL.Parse(html.UnescapeString(form[1]))
		if err != nil {
			b.t.Fatal(err)
		}
		r, err := http.NewRequestWithContext(b.t.Context(), http.MethodPost, at.String(), strings.NewReader(values.Encode()))
		if err != nil {
			b.t.Fatal(err)
		}
		r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
		r.Header.Set("Origin", publicAddress)
		r.Header.Set("Sec-Fetch-Site", "same-origin")
		return b.follow(r)
	}
	b.t.Fatalf("%s has no button %s: %d %s", p.Request.URL, button, p.StatusCode, p.text)
	return page{}
}

// connect follows a link of the connect page to its end, and agrees to everything.
func (b *browser) connect(link string) {
	b.t.Helper()
	b.shows(b.press(b.open(link), "connect"), http.StatusOK, "can use <strong>crm</strong> for you now")
}

// shows holds a page to a status and words.
func (b *browser) shows(p page, status int, says string) {
	b.t.Helper()
	if p.StatusCode != status || !strings.Contains(p.text, says) {
		b.t.Errorf("%s shows %d, want %d and %q:\n%s", p.Request.URL, p.StatusCode, status, says, p.text)
	}
}

// behaves makes the identity provider sign in another subject.
func behaves(subject string) oauthtest.Behaviour { return oauthtest.Behaviour{Subject: subject} }
