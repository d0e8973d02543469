package peer

import (
	"context"
	"fmt"
	"html"
	"net/http"
	"net/url"
	"regexp"

	"github.com/sallyport-gateway/sallyport/internal/testing/browsertest"
	"github.com/sallyport-gateway/sallyport/internal/testing/oauthtest"
)

var actionLink = regexp.MustCompile(`<a class="action" href="([^"]*)"`)

// Browser is one user's browser. The benchmark's authorization servers sign that user in without asking.
type Browser struct {
	origin string
	client *browsertest.Browser
}

// NewBrowser returns a browser without cookies for the gateway whose public URL is origin.
func NewBrowser(origin, user string, network http.RoundTripper) *Browser {
	client := browsertest.New(network)
	client.Header = http.Header{
		"Content-Type": {"application/x-www-form-urlencoded"}, "Sec-Fetch-Site": {"same-origin"}, oauthtest.SubjectHeader: {user},
	}
	return &Browser{origin: origin, client: client}
}

// Approve signs in, approves the authorization request with this query, and returns the URL that leads back to the client.
func (b *Browser) Approve(ctx context.Context, query url.Values) (redirect string, err error) {
	page, err := requireOK(b.client.Open(ctx, b.origin+"/oauth/authorize?"+query.Encode()))
	if err != nil {
		return "", err
	}
	return b.press(ctx, page, "/oauth/authorize", "approve")
}

// Connect connects the user's account at an upstream, and signs in first if necessary.
func (b *Browser) Connect(ctx context.Context, upstream string) error {
	path := "/connect/" + upstream
	page, err := requireOK(b.client.Open(ctx, b.origin+path))
	if err != nil {
		return err
	}
	link, err := b.press(ctx, page, path, "connect")
	if err != nil {
		return err
	}
	_, err = requireOK(b.client.Open(ctx, link))
	return err
}

// press submits the form of a page that has the button, and returns the link by which the next page leaves the gateway.
func (b *Browser) press(ctx context.Context, page, path, button string) (link string, err error) {
	form, err := browsertest.FormWithButton(page, button)
	if err != nil {
		return "", fmt.Errorf("%s: %w", path, err)
	}
	next, err := requireOK(b.client.Send(ctx, b.origin+path, form.Fill(url.Values{"do": {button}})))
	if err != nil {
		return "", err
	}
	found := actionLink.FindStringSubmatch(next)
	if found == nil {
		return "", fmt.Errorf("the page after POST %s has no link to follow", path)
	}
	return html.UnescapeString(found[1]), nil
}

// requireOK returns the source of a page, or an error unless its status is 200.
func requireOK(page *browsertest.Page, err error) (string, error) {
	if err != nil {
		return "", err
	}
	if page.StatusCode != http.StatusOK {
		return "", fmt.Errorf("%s %s: status %d", page.Request.Method, page.Request.URL.Path, page.StatusCode)
	}
	return page.Source, nil
}
