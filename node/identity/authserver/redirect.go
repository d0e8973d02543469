package authserver

import (
	"errors"
	"net/url"
	"slices"
	"strings"
)

const maxRedirectBytes = 1024

var errRedirect = errors.New("a redirect URI must use https, http on loopback, or an app's own scheme such as " +
	"com.example.app:/callback, and must have no fragment")

// checkRedirectURI verifies that a URI is a safe destination for an authorization code, regardless of the client.
func checkRedirectURI(uri string) error {
	u, err := url.Parse(uri)
	isMalformed := err != nil || len(uri) > maxRedirectBytes || strings.ContainsFunc(uri, notInURI)
	if isMalformed || !strings.HasPrefix(uri[len(u.Scheme):], ":/") || u.User != nil {
		return errRedirect
	}
	switch u.Scheme {
	case "https":
		if u.Hostname() == "" {
			return errRedirect
		}
	case "http":
		if _, _, ok := cutLoopback(uri); !ok {
			return errRedirect
		}
	default: // an app's own scheme, with one or two slashes (RFC 8252 section 7.1)
		if slices.Contains(reservedSchemes(), u.Scheme) {
			return errRedirect
		}
	}
	return nil
}

// notInURI reports whether RFC 3986 forbids a character in a URI. It also rejects "#", which starts a fragment.
func notInURI(c rune) bool { return c <= ' ' || c > '~' || strings.ContainsRune("#\"<>\\^`{|}", c) }

// reservedSchemes lists the schemes that browsers and operating systems handle themselves, and that no app can therefore own.
func reservedSchemes() []string {
	return []string{
		"", "about", "blob", "chrome", "data", "edge", "file", "filesystem", "ftp", "ftps", "intent", "jar", "javascript", "mailto", "ms-msdt",
		"resource", "search-ms",
		"sms", "tel", "vbscript", "view-source", "ws", "wss",
	}
}

// matchRedirectURI reports whether a redirect URI equals a registered one. For loopback URIs the port may differ, because native apps
// listen on any free port (RFC 8252 section 7.3).
func matchRedirectURI(registered []string, asked string) bool {
	if checkRedirectURI(asked) != nil {
		return false
	}
	host, rest, loopback := cutLoopback(asked)
	return slices.ContainsFunc(registered, func(uri string) bool {
		if uri == asked {
			return true
		}
		h, r, ok := cutLoopback(uri)
		return loopback && ok && h == host && r == rest
	})
}

// cutLoopback splits an http loopback URI into its host and the part after the port.
func cutLoopback(uri string) (host, rest string, ok bool) {
	authority, ok := strings.CutPrefix(uri, "http://")
	if !ok {
		return "", "", false
	}
	if i := strings.IndexAny(authority, "/?"); i >= 0 {
		authority, rest = authority[:i], authority[i:]
	}
	for _, host := range []string{"localhost", "127.0.0.1", "[::1]"} {
		port, ok := strings.CutPrefix(authority, host)
		if ok && (port == "" || (port[0] == ':' && strings.Trim(port[1:], "0123456789") == "")) {
			return host, rest, true
		}
	}
	return "", "", false
}

// withQuery appends parameters to a redirect URI that may already have a query.
func withQuery(uri string, query url.Values) string {
	mark := "?"
	if strings.Contains(uri, "?") {
		mark = "&"
	}
	return uri + mark + query.Encode()
}
