package people

import (
	"net/http"
	"net/url"
	"strings"

	"github.com/sallyport-gateway/sallyport/internal/testing/browsertest"
)

// browser follows redirects until it shows a page or leaves the gateway.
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

// comeBack returns from an authorization server with a code.
func (b *browser) comeBack(code string) {
	b.page.expect(true)
	b.open(strings.TrimPrefix(b.left.Get("redirect_uri"), publicURL) + "?" + url.Values{"code": {code}, "state": b.left["state"]}.Encode())
}

func (b *browser) press(button string) { b.submit(button, url.Values{}) }

// submit sends the form that has a button, with the values that the user has entered.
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
