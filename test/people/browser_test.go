package people

import (
	"net/http"
	"net/url"
	"strings"

	"github.com/sallyport-gateway/sallyport/internal/testing/browsertest"
)

// browser simulates a user's browser. It follows redirects within the gateway, and stops at a redirect to another host.
type browser struct {
	*world
	client *browsertest.Browser
	page   response
	left   url.Values // left is the query of the redirect that led away from the gateway.
}

func (w *world) newBrowser() *browser {
	b := &browser{world: w}
	b.client = browsertest.New(b)
	b.client.StopAtRedirects()
	return b
}

// RoundTrip passes a request to the node's handler, and keeps the response as the current page.
func (b *browser) RoundTrip(r *http.Request) (*http.Response, error) {
	b.page = b.send(r)
	return b.page.Result(), nil
}

func (b *browser) open(path string) { b.load(newRequest(http.MethodGet, path, "", "", "")) }

func (b *browser) load(r *http.Request) {
	next := must(b.client.Load(r)).Next()
	if to := must(r.URL.Parse(next)); to.Host != r.URL.Host {
		b.left = to.Query()
	} else if next != "" {
		b.open(to.RequestURI())
	}
}

// comeBack opens the gateway's OAuth callback with the given code, as if the authorization server had redirected the browser back.
func (b *browser) comeBack(code string) {
	b.page.expect(true)
	b.open(strings.TrimPrefix(b.left.Get("redirect_uri"), publicURL) + "?" + url.Values{"code": {code}, "state": b.left["state"]}.Encode())
}

func (b *browser) press(button string) { b.submit(button, url.Values{}) }

// submit finds the form with the given button on the current page, fills in the values, and submits it.
func (b *browser) submit(button string, values url.Values) {
	form, err := browsertest.FormWithButton(b.page.Body.String(), button)
	if err != nil {
		panic(difference{err.Error(), b.page.String()})
	}
	values.Set("do", button)
	action := must(b.page.request.URL.Parse(form.Action))
	r := newRequest(http.MethodPost, action.RequestURI(), "", formType, form.Fill(values).Encode())
	r.Header.Set("Origin", publicURL)
	b.load(r)
}
