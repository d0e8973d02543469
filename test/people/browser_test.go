package people

import (
	"html"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"regexp"
	"strings"
)

// browser follows redirects until it shows a page or leaves the gateway.
type browser struct {
	*world
	cookies *cookiejar.Jar
	page    response
	left    url.Values // the query with which it has left the gateway
}

func (b *browser) open(path string) { b.load(newRequest(http.MethodGet, path, "", "", "")) }

func (b *browser) load(r *http.Request) {
	for _, c := range b.cookies.Cookies(r.URL) {
		r.AddCookie(c)
	}
	b.page = b.send(r)
	b.cookies.SetCookies(r.URL, b.page.Result().Cookies())
	next := b.page.Header().Get("Location")
	if next == "" {
		_, next, _ = strings.Cut(b.page.Header().Get("Refresh"), "url=")
	}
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

var (
	formPattern  = regexp.MustCompile(`(?s)<form method="post" action="([^"]*)">(.*?)</form>`)
	inputPattern = regexp.MustCompile(`<input type="hidden" name="([^"]*)" value="([^"]*)">`)
)

func (b *browser) press(button string) { b.submit(button, url.Values{}) }

// submit sends the form that has a button, with the values that the user has entered.
func (b *browser) submit(button string, values url.Values) {
	for _, form := range formPattern.FindAllStringSubmatch(b.page.Body.String(), -1) {
		if !strings.Contains(form[2], `value="`+button+`"`) {
			continue
		}
		values.Set("do", button)
		for _, input := range inputPattern.FindAllStringSubmatch(form[2], -1) {
			values.Set(input[1], html.UnescapeString(input[2]))
		}
		action := must(b.page.request.URL.Parse(html.UnescapeString(form[1])))
		r := newRequest(http.MethodPost, action.RequestURI(), "", formType, values.Encode())
		r.Header.Set("Origin", publicURL)
		b.load(r)
		return
	}
	panic(difference{"the page has no button " + button, b.page.String()})
}
