package upstream

import (
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/sallyport-gateway/sallyport/transport"
)

// These limits keep a client's session id, into which the cookies are sealed, below the 4 KiB that nginx allows for a response's header.
const (
	maxCookies       = 16
	maxCookieBytes   = 1 << 10
	maxCookiesHeader = 2 << 10
)

// Cookies holds the cookies of one upstream session, by which a load balancer keeps that session at one replica. All requests of a session
// go to the URL that has set the cookies, so Domain, Path and Secure do not matter. A cookie is kept until the upstream removes it, because
// an outdated route is no worse than none. A nil *Cookies holds and keeps nothing.
type Cookies struct {
	mu     sync.Mutex // protects header
	header string
}

// CookiesOf returns the cookies that a response sets, in the form of a Cookie header.
func CookiesOf(response http.Header) string { return mergeCookies("", response["Set-Cookie"]) }

// addTo puts the cookies into a request's header, which may have been used for an earlier attempt.
func (c *Cookies) addTo(request http.Header) {
	if c == nil {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(request, "Cookie")
	if c.header != "" {
		request["Cookie"] = []string{c.header}
	}
}

func (c *Cookies) current() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.header
}

// update takes the cookies of a response. Some balancers, such as AWS's, send a new value with each.
func (c *Cookies) update(response http.Header) {
	if c == nil || response["Set-Cookie"] == nil {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.header = mergeCookies(c.header, response["Set-Cookie"])
}

// mergeCookies applies Set-Cookie lines to a Cookie header. If not all cookies fit, it prefers those that it has, and then the last new
// ones, because a balancer adds its cookie after the server's.
func mergeCookies(header string, lines []string) string {
	const maxLines = 8 * maxCookies
	pairs := splitCookies(header)
	known := len(pairs)
	for _, line := range lines[max(0, len(lines)-maxLines):] {
		cookie, err := http.ParseSetCookie(line)
		if err != nil {
			continue
		}
		pair := cookie.Name + "=" + cookie.Value
		if cookie.Quoted {
			pair = cookie.Name + `="` + cookie.Value + `"`
		}
		if cookie.MaxAge < 0 || (cookie.MaxAge == 0 && !cookie.Expires.IsZero() && cookie.Expires.Before(time.Now())) {
			pair = ""
		}
		if i := indexOfCookie(pairs, cookie.Name); i >= 0 {
			pairs[i] = pair
		} else {
			pairs = append(pairs, pair)
		}
	}
	slices.Reverse(pairs[known:])
	var kept []string
	size := 0
	for _, pair := range pairs {
		if pair != "" && len(pair) <= maxCookieBytes && len(kept) < maxCookies && size+len(pair) <= maxCookiesHeader {
			kept = append(kept, pair)
			size += len(pair) + len("; ")
		}
	}
	return strings.Join(kept, "; ")
}

// splitCookies returns the pairs NAME=VALUE of a Cookie header.
func splitCookies(header string) (pairs []string) {
	for pair := range strings.SplitSeq(header, ";") {
		if pair = strings.TrimLeft(pair, " "); pair != "" {
			pairs = append(pairs, pair)
		}
	}
	return pairs
}

func indexOfCookie(pairs []string, name string) int {
	return slices.IndexFunc(pairs, func(pair string) bool { return strings.HasPrefix(pair, name+"=") })
}

// withSessionCookies adds a session's cookies to a credential that is a Cookie header itself, and would otherwise replace them. The
// credential's own cookies keep their values.
func withSessionCookies(credential []transport.Field, header string) []transport.Field {
	i := slices.IndexFunc(credential, func(f transport.Field) bool { return strings.EqualFold(f.Name, "Cookie") })
	if i < 0 {
		return credential
	}
	pairs := splitCookies(credential[i].Value)
	for _, pair := range splitCookies(header) {
		if name, _, _ := strings.Cut(pair, "="); indexOfCookie(pairs, name) < 0 {
			pairs = append(pairs, pair)
		}
	}
	credential = slices.Clone(credential)
	credential[i].Value = strings.Join(pairs, "; ")
	return credential
}
