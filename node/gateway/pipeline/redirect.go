package pipeline

import (
	"errors"
	"net/url"
	"regexp"
)

const (
	redirectText     = "the upstream answers with a redirect, which is not followed with a credential"
	loginText        = "the upstream answers with a redirect to a login page, so it wants another credential: check spec.credential"
	maxRedirectBytes = 256
)

// RedirectError is an upstream's redirect. Its text names the address to configure, without the query, which may contain a credential.
type RedirectError struct {
	// Location is the target. It may be relative, and is nil if the upstream sent no valid one.
	Location *url.URL
}

func (e *RedirectError) Error() string {
	if e.Location == nil {
		return redirectText
	}
	if isLoginPage(e.Location) {
		return loginText
	}
	address := url.URL{Scheme: e.Location.Scheme, Host: e.Location.Host, Path: e.Location.Path, RawPath: e.Location.RawPath}
	return redirectText + ": set spec.url to " + Truncate(address.String(), maxRedirectBytes)
}

// Login pages are known only by convention: by a word in their host or path, or by a parameter that says where to go afterwards.
var (
	loginWord      = regexp.MustCompile(`(?i)\b(log[-_]?[io]n|sign[-_]?in|sso|saml2?|o?auth2?|authori[sz]e|authenticate|oidc|idp)\b`)
	loginParameter = regexp.MustCompile(`(?i)(^|&)(client_id|SAMLRequest|(redirect|return|callback)[a-z_]*|next|continue|rd)=`)
	mcpPath        = regexp.MustCompile(`/(mcp|sse)/?$`)
)

func isLoginPage(target *url.URL) bool {
	return loginParameter.MatchString(target.RawQuery) || (loginWord.MatchString(target.Host+target.Path) && !mcpPath.MatchString(target.Path))
}

// forCaller returns the error that the request's caller may see. Only an administrator is told the host, which may be private.
func (e *RedirectError) forCaller(req *Request) error {
	base, err := url.Parse(req.Upstream.URL)
	if err != nil || e.Location == nil {
		return errors.New(redirectText)
	}
	target := base.ResolveReference(e.Location)
	if req.Admin || isLoginPage(target) {
		return &RedirectError{target}
	}
	return errors.New(redirectText + ": an operator can set spec.url to the redirect's target, whose path is " +
		Truncate(target.EscapedPath(), maxRedirectBytes) + "; `sallyport tool list " + req.Upstream.Name + "` prints the whole address")
}
