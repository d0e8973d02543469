// Package browsertest is a browser without scripts, for tests and benchmarks. It keeps cookies, follows redirects and submits forms.
package browsertest

import (
	"context"
	"io"
	"maps"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"strings"
)

// Browser is one user's browser. It follows redirects as its Client does, and leaves a Refresh header to the caller.
type Browser struct {
	http.Client
	// Header is added to the requests of Open, Send and Submit.
	Header http.Header
	// Origin and FetchSite are sent with forms as the headers Origin and Sec-Fetch-Site, unless they are empty.
	Origin, FetchSite string
}

// New returns a browser without cookies, which marks its forms as same-origin.
func New(network http.RoundTripper) *Browser {
	return &Browser{Client: http.Client{Jar: NewJar(), Transport: network}, FetchSite: "same-origin"}
}

// NewJar returns an empty cookie jar.
func NewJar() http.CookieJar {
	jar, _ := cookiejar.New(nil) // cannot fail without options
	return jar
}

// StopAtRedirects makes the browser return each redirect as a page, whose Next method gives the target.
func (b *Browser) StopAtRedirects() {
	b.CheckRedirect = func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
}

// Open loads the page at an address.
func (b *Browser) Open(ctx context.Context, address string) (*Page, error) {
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, address, nil)
	if err != nil {
		return nil, err
	}
	maps.Copy(r.Header, b.Header)
	return b.Load(r)
}

// Send posts values to an address, with the headers of a form.
func (b *Browser) Send(ctx context.Context, address string, values url.Values) (*Page, error) {
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, address, strings.NewReader(values.Encode()))
	if err != nil {
		return nil, err
	}
	maps.Copy(r.Header, b.Header)
	r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	if b.Origin != "" {
		r.Header.Set("Origin", b.Origin)
	}
	if b.FetchSite != "" {
		r.Header.Set("Sec-Fetch-Site", b.FetchSite)
	}
	return b.Load(r)
}

// Submit posts a form's hidden fields and the filled values, which take precedence. The form's action is relative to the URL from.
func (b *Browser) Submit(ctx context.Context, from *url.URL, form Form, filled url.Values) (*Page, error) {
	to, err := from.Parse(form.Action)
	if err != nil {
		return nil, err
	}
	return b.Send(ctx, to.String(), form.Fill(filled))
}

// Load sends a request with the browser's cookies, and reads the response. No status counts as an error.
func (b *Browser) Load(r *http.Request) (*Page, error) {
	resp, err := b.Do(r)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		return nil, err
	}
	return &Page{Response: resp, Source: string(body)}, nil
}
