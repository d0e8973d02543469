package userpages

import (
	"net/url"
	"slices"
	"testing"

	"github.com/sallyport-gateway/sallyport/internal/testing/statetest"
)

func TestOriginNormalizesThePublicURL(t *testing.T) {
	for publicURL, want := range map[string]string{
		"https://gateway.example": "https://gateway.example", "https://gateway.example:443": "https://gateway.example",
		"https://gateway.example:8443": "https://gateway.example:8443",
		"http://127.0.0.1:80":          "http://127.0.0.1", "https://Gateway.Example": "https://gateway.example",
		"https://bücher.example": "https://xn--bcher-kva.example", "": "",
	} {
		c := &Handler{store: statetest.New(t, publicURL)}
		if got := c.origin(); got != want {
			t.Errorf("origin of %q: %q, want %q", publicURL, got, want)
		}
	}
}

func TestHostOfReturnsTheASCIIHostAndPort(t *testing.T) {
	for address, want := range map[string]string{
		"https://login.example/a": "login.example", "https://login.example:8443": "login.example:8443",
		"https://аpple.example": "xn--pple-43d.example",
		"https://[::1]:8443/":   "[::1]:8443", "https://127.0.0.1:1": "127.0.0.1:1", "https://under_score.example/": "under_score.example",
		":": "",
	} {
		if got := hostOf(address); got != want {
			t.Errorf("host of %q: %q, want %q", address, got, want)
		}
	}
}

func FuzzReadLink(f *testing.F) {
	f.Add("crm", "token=gt-1&scope=a+b")
	f.Add("crm", "scope=https%3A%2F%2Fcrm.example%2Fread")
	f.Add("../v1", "token=%00")
	f.Add("crm", "token=a&token=b")
	f.Fuzz(func(t *testing.T, upstream, rawQuery string) {
		query, err := url.ParseQuery(rawQuery)
		if err != nil {
			return
		}
		l, err := readLink(upstream, query)
		if err != nil {
			return
		}
		u, err := url.Parse(l.path())
		if err != nil || u.Host != "" || u.Path != PathConnect+"/"+upstream {
			t.Fatalf("link path = %q (err %v), want the upstream's connect page", l.path(), err)
		}
		again, err := readLink(upstream, u.Query())
		if err != nil || again.token != l.token || !slices.Equal(again.scopes, l.scopes) {
			t.Errorf("%q parses as %+v, but its own path parses as %+v (err %v)", rawQuery, l, again, err)
		}
	})
}
