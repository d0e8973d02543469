package peer

import (
	"cmp"
	"context"
	"fmt"
	"html"
	"io"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"regexp"
	"strings"

	"github.com/sallyport-gateway/sallyport/internal/testing/oauthtest"
)

var (
	hiddenInput = regexp.MustCompile(`<input type="hidden" name="([^"]*)" value="([^"]*)"`)
	actionLink  = regexp.MustCompile(`<a class="action" href="([^"]*)"`)
)

// Browser is one user's browser. The benchmark's authorization servers sign that user in without asking.
type Browser struct {
	origin, user string
	client       http.Client
}

// NewBrowser returns a browser without cookies for the gateway whose public URL is origin.
func NewBrowser(origin, user string, network http.RoundTripper) *Browser {
	jar, _ := cookiejar.New(nil) // cannot fail without options
	return &Browser{origin: origin, user: user, client: http.Client{Jar: jar, Transport: network}}
}

// Approve signs in, approves the authorization request with this query, and returns the URL that leads back to the client.
func (b *Browser) Approve(ctx context.Context, query url.Values) (redirect string, err error) {
	page, err := b.visit(ctx, http.MethodGet, b.origin+"/oauth/authorize?"+query.Encode(), nil)
	if err != nil {
		return "", err
	}
	return b.press(ctx, page, "/oauth/authorize", "approve")
}

// Connect connects the user's account at an upstream, and signs in first if necessary.
func (b *Browser) Connect(ctx context.Context, upstream string) error {
	path := "/connect/" + upstream
	page, err := b.visit(ctx, http.MethodGet, b.origin+path, nil)
	if err != nil {
		return err
	}
	link, err := b.press(ctx, page, path, "connect")
	if err != nil {
		return err
	}
	_, err = b.visit(ctx, http.MethodGet, link, nil)
	return err
}

// press submits the form of a page that has the button, and returns the link by which the next page leaves the gateway.
func (b *Browser) press(ctx context.Context, page, path, button string) (link string, err error) {
	form := url.Values{}
	for markup := range strings.SplitSeq(page, "<form") {
		if strings.Contains(markup, `value="`+button+`"`) {
			for _, input := range hiddenInput.FindAllStringSubmatch(markup, -1) {
				form.Set(input[1], html.UnescapeString(input[2]))
			}
		}
	}
	form.Set("do", button)
	next, err := b.visit(ctx, http.MethodPost, b.origin+path, form)
	if err != nil {
		return "", err
	}
	found := actionLink.FindStringSubmatch(next)
	if found == nil {
		return "", fmt.Errorf("the page after POST %s has no link to follow", path)
	}
	return html.UnescapeString(found[1]), nil
}

func (b *Browser) visit(ctx context.Context, method, address string, form url.Values) (page string, err error) {
	r, err := http.NewRequestWithContext(ctx, method, address, strings.NewReader(form.Encode()))
	if err != nil {
		return "", err
	}
	r.Header = http.Header{
		"Content-Type": {"application/x-www-form-urlencoded"}, "Sec-Fetch-Site": {"same-origin"}, oauthtest.SubjectHeader: {b.user},
	}
	resp, err := b.client.Do(r)
	if err != nil {
		return "", err
	}
	body, err := io.ReadAll(resp.Body)
	if resp.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s %s: status %d", method, resp.Request.URL.Path, resp.StatusCode)
	}
	return string(body), cmp.Or(err, resp.Body.Close())
}
