package pipeline

import (
	"net/http"
	"net/url"
	"regexp"
	"strings"

	"github.com/sallyport-gateway/sallyport/internal/masking"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const (
	redirectText     = "answers with a redirect, which is not followed with a credential"
	loginText        = "answers with a redirect to a login page, so it wants another credential: check spec.credential"
	plainHTTPText    = "answers with a redirect to plain http, which is not followed: ask its owner for its https address"
	maxRedirectBytes = 256
)

// RedirectError is an upstream's redirect. Its text names the address to configure, without the query, which may contain a credential.
type RedirectError struct {
	// From is the address that was requested, or nil if that is unknown.
	From *url.URL
	// Location is the target. It may be relative, and is nil if the upstream sent no valid one.
	Location *url.URL
}

// NewRedirectError returns the error for a response with a 3xx status.
func NewRedirectError(resp *http.Response) *RedirectError {
	location, _ := resp.Location()
	e := &RedirectError{Location: location}
	if resp.Request != nil {
		e.From = resp.Request.URL
	}
	return e
}

func (e *RedirectError) Error() string { return e.About(Unnamed) }

// About words the redirect with the name of its upstream.
func (e *RedirectError) About(name string) string { return name + " " + e.predicate() }

func (e *RedirectError) predicate() string {
	if e.Location == nil {
		return redirectText
	}
	if isLoginPage(e.Location) {
		return loginText
	}
	address, ok := e.advisedAddress()
	if !ok {
		return plainHTTPText
	}
	return redirectText + ": set spec.url to " + e.quote(address.String())
}

// quote returns the new address or path without the random segments of the old one. An earlier release may have stored a key there.
func (e *RedirectError) quote(target string) string {
	if e.From != nil {
		for segment := range strings.SplitSeq(e.From.EscapedPath(), "/") {
			if masking.LooksRandom(segment) {
				target = strings.ReplaceAll(target, segment, raftfsm.Hidden)
			}
		}
	}
	return Truncate(target, maxRedirectBytes)
}

// advisedAddress returns the address to configure, which is plain HTTP only if the requested one was. A server behind a proxy that
// terminates TLS names http, and perhaps its own port, because it does not know of the proxy. So of a redirect to plain HTTP at the same
// host, only the path counts. ok is false if that leaves no new address.
func (e *RedirectError) advisedAddress() (address url.URL, ok bool) {
	from, to := e.From, e.Location
	address = url.URL{Scheme: to.Scheme, Host: to.Host, Path: to.Path, RawPath: to.RawPath}
	if to.Scheme != "http" || (from != nil && from.Scheme == "http") {
		return address, true
	}
	if from == nil || !strings.EqualFold(from.Hostname(), to.Hostname()) || from.Path == to.Path {
		return url.URL{}, false
	}
	address.Scheme = from.Scheme
	address.Host = from.Host
	return address, true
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
		return NewFault(redirectText)
	}
	target := base.ResolveReference(e.Location)
	resolved := &RedirectError{From: base, Location: target}
	if _, hasAdvice := resolved.advisedAddress(); req.Admin || isLoginPage(target) || !hasAdvice {
		return resolved
	}
	return NewFault(redirectText + ": spec.url can be set to the new address, whose path is " +
		resolved.quote(target.EscapedPath()) + "; `sallyport tool list " + req.Upstream.Name + "` prints the whole address")
}
