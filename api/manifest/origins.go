package manifest

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// serializedOrigin matches an origin as browsers send it (RFC 6454 section 6.2). Any other entry would never match a request.
var serializedOrigin = regexp.MustCompile(`^https?://([a-z0-9_.-]{1,253}|\[[0-9a-f:]{2,39}\])(:[1-9][0-9]{0,4})?$`)

func (s *ClusterSpec) validateAllowedOrigins(p *Problems) {
	origins := originsOf(s.AllowedOrigins)
	for i, text := range s.AllowedOrigins {
		at := fmt.Sprintf("/spec/allowedOrigins/%d", i)
		if strings.Contains(text, "*") {
			p.add(at, "has a wildcard: list each origin, such as https://chat.example")
			continue
		}
		if !checkSecureURL(at, text, p) {
			continue
		}
		_, afterScheme, _ := strings.Cut(strings.TrimSuffix(text, "/"), "://")
		switch origin := origins[i]; {
		case !serializedOrigin.MatchString(origin):
			p.add(at, "is not an origin as browsers send it, such as https://chat.example:8443: write an international name in Punycode")
		case strings.ContainsAny(afterScheme, "/?"):
			p.add(at, "has a path or a query, but an origin covers all pages of its host: write %s", origin)
		case slices.Contains(origins[:i], origin):
			p.add(at, "%q is listed twice", origin)
		}
	}
}

// originsOf applies originOf to each URL.
func originsOf(urls []string) (origins []string) {
	for _, text := range urls {
		origins = append(origins, originOf(text))
	}
	return origins
}
