package provider

import (
	"net/url"
	"slices"
	"strings"
)

// urlPattern describes the URLs by which a provider is recognized.
type urlPattern struct {
	// hosts are patterns in which "*" matches one label and a leading dot matches any subdomain.
	hosts []string
	// tokenPath is a suffix of the token endpoint's path, for self-hosted software. Any server can choose such a path, so the profile must not
	// be less strict than Default.
	tokenPath string
}

// location holds the parts of an issuer and a token endpoint that patterns compare.
type location struct {
	// hosts has the labels of each given URL's host. It is nil unless all of them use https and the default port.
	hosts     [][]string
	tokenPath string
}

func locate(issuer, tokenURL string) (at location) {
	if u, err := url.Parse(tokenURL); err == nil && u.Host != "" {
		at.tokenPath = u.Path
	}
	for _, raw := range []string{issuer, tokenURL} {
		if raw == "" {
			continue
		}
		u, err := url.Parse(raw)
		isHTTPS := err == nil && u.Scheme == "https"
		if !isHTTPS || u.User != nil || (u.Port() != "" && u.Port() != "443") {
			return location{tokenPath: at.tokenPath}
		}
		at.hosts = append(at.hosts, strings.Split(strings.ToLower(u.Hostname()), "."))
	}
	return at
}

func (p urlPattern) matches(at location) bool {
	if p.tokenPath != "" {
		return strings.HasSuffix(at.tokenPath, p.tokenPath)
	}
	for _, labels := range at.hosts {
		if !slices.ContainsFunc(p.hosts, func(pattern string) bool { return hostMatches(labels, pattern) }) {
			return false
		}
	}
	return at.hosts != nil
}

func hostMatches(labels []string, pattern string) bool {
	pattern, isDomain := strings.CutPrefix(pattern, ".")
	extra := len(labels) - strings.Count(pattern, ".") - 1
	if extra < 0 || isDomain != (extra > 0) {
		return false
	}
	for _, label := range labels[extra:] {
		want, rest, _ := strings.Cut(pattern, ".")
		if label == "" || (want != "*" && want != label) {
			return false
		}
		pattern = rest
	}
	return true
}
