package demo

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"strings"

	"golang.org/x/net/html"
)

// browser is a minimal web browser: it follows redirects, keeps cookies, parses pages and submits forms.
type browser struct {
	http     *http.Client
	balancer *balancer
}

// balancer simulates a load balancer: it routes requests for the public URL to a chosen node, invisibly to the browser.
type balancer struct {
	public string            // the host of the public URL
	node   string            // the host of the node that currently receives its requests
	nodes  http.RoundTripper // for requests to nodes
	others http.RoundTripper // for all other requests
}

// RoundTrip implements http.RoundTripper.
func (w *balancer) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.URL.Host != w.public {
		return w.others.RoundTrip(r)
	}
	there := r.Clone(r.Context())
	there.Host, there.URL.Host = w.public, w.node
	resp, err := w.nodes.RoundTrip(there)
	if err != nil {
		return nil, err
	}
	resp.Request = r // the browser must still see the public URL
	return resp, nil
}

func newBrowser(w *balancer) (*browser, error) {
	jar, err := cookiejar.New(nil)
	if err != nil {
		return nil, fmt.Errorf("open a browser: %w", err)
	}
	return &browser{&http.Client{Transport: w, Jar: jar, Timeout: callTimeout}, w}, nil
}

// page is a parsed HTML page and its URL.
type page struct {
	at   *url.URL
	root *html.Node
}

// open loads a URL, following redirects.
func (b *browser) open(ctx context.Context, address string) (page, error) {
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, address, http.NoBody)
	if err != nil {
		return page{}, fmt.Errorf("open a page: %w", err)
	}
	return b.show(r)
}

// press submits the form whose button has the given value, and returns the next page.
func (b *browser) press(ctx context.Context, p page, value string) (page, error) {
	button := find(p.root, func(n *html.Node) bool { return n.Data == "button" && attribute(n, "value") == value })
	if button == nil {
		return page{}, fmt.Errorf("the page %q has no button %q", p.heading(), value)
	}
	form := button
	for form != nil && form.Data != "form" {
		form = form.Parent
	}
	if form == nil {
		return page{}, fmt.Errorf("the button %q of the page %q is not inside a form", value, p.heading())
	}
	fields := url.Values{attribute(button, "name"): {value}}
	for n := range form.Descendants() {
		if n.Data == "input" {
			fields.Set(attribute(n, "name"), attribute(n, "value"))
		}
	}
	to, err := p.at.Parse(attribute(form, "action"))
	if err != nil {
		return page{}, fmt.Errorf("read the form of the page %q: %w", p.heading(), err)
	}
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, to.String(), strings.NewReader(fields.Encode()))
	if err != nil {
		return page{}, fmt.Errorf("send the form of the page %q: %w", p.heading(), err)
	}
	r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	r.Header.Set("Sec-Fetch-Site", "same-origin") // as a browser sends for a page's own forms
	return b.show(r)
}

func (b *browser) show(r *http.Request) (page, error) {
	resp, err := b.http.Do(r)
	if err != nil {
		var inside *url.Error // unwrap this error, because it contains the URL, which may hold an authorization code
		if errors.As(err, &inside) {
			err = inside.Err
		}
		return page{}, fmt.Errorf("open a page: %w", err)
	}
	defer resp.Body.Close()
	if address, ok := strings.CutPrefix(resp.Header.Get("Refresh"), "0; url="); ok {
		return b.open(r.Context(), address)
	}
	root, err := html.Parse(io.LimitReader(resp.Body, maxResponse))
	if err != nil {
		return page{}, fmt.Errorf("read a page: %w", err)
	}
	return page{resp.Request.URL, root}, nil
}

// heading returns the page's h1, and lead returns its first paragraph.
func (p page) heading() string {
	return text(find(p.root, func(n *html.Node) bool { return n.Data == "h1" }))
}

func (p page) lead() string {
	main := find(p.root, func(n *html.Node) bool { return n.Data == "main" })
	return text(find(main, func(n *html.Node) bool { return n.Data == "p" }))
}

// find returns the first element below n for which is returns true, or nil.
func find(n *html.Node, is func(*html.Node) bool) *html.Node {
	if n == nil {
		return nil
	}
	for d := range n.Descendants() {
		if d.Type == html.ElementNode && is(d) {
			return d
		}
	}
	return nil
}

// text returns an element's text content on one line.
func text(n *html.Node) string {
	if n == nil {
		return ""
	}
	var all strings.Builder
	for d := range n.Descendants() {
		if d.Type == html.TextNode {
			all.WriteString(d.Data)
		}
	}
	return strings.Join(strings.Fields(all.String()), " ")
}

func attribute(n *html.Node, name string) string {
	for _, a := range n.Attr {
		if a.Key == name {
			return a.Val
		}
	}
	return ""
}

// signIn opens a URL in a new simulated browser, signs in as the user, and returns the page that follows.
func (s *environment) signIn(ctx context.Context, address, person string) (*browser, page, error) {
	public, err := url.Parse(s.first().URL())
	if err != nil {
		return nil, page{}, err
	}
	b, err := newBrowser(&balancer{public: public.Host, node: public.Host, nodes: s.network, others: &http.Transport{DisableKeepAlives: true}})
	if err != nil {
		return nil, page{}, err
	}
	choice, err := b.open(ctx, address)
	if err != nil {
		return nil, page{}, err
	}
	next, err := b.press(ctx, choice, person)
	return b, next, err
}

// Visit opens a URL in the simulated browser, signs in as the user, and consents.
func (s *environment) Visit(ctx context.Context, address, person string) (visit, error) {
	began, back := s.nodes[0], s.nodes[1]
	elsewhere, err := url.Parse(back.URL())
	if err != nil {
		return visit{}, err
	}
	b, consent, err := s.signIn(ctx, address, person)
	if err != nil {
		return visit{}, err
	}
	share, err := b.press(ctx, consent, "connect")
	if err != nil {
		return visit{}, err
	}
	b.balancer.node = elsewhere.Host
	last, err := b.press(ctx, share, person)
	if err != nil {
		return visit{}, err
	}
	return visit{consentText: consent.lead(), lastHeading: last.heading(), firstNode: began.name, lastNode: back.name}, nil
}
