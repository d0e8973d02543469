package manifest

import (
	"fmt"
	"maps"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"time"

	"golang.org/x/net/http/httpguts"

	"github.com/sallyport-gateway/sallyport/internal/loopback"
	"github.com/sallyport-gateway/sallyport/internal/mcp/toolname"
	"github.com/sallyport-gateway/sallyport/internal/textfile"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const (
	maxTimeout = Duration(24 * time.Hour)
	maxServe   = Duration(24 * time.Hour)
)

const invalidHeaderValue = "contains line breaks, control characters or surrounding whitespace, which a header cannot carry"

// Validate implements Resource. It does not read the secrets that valueFrom refers to.
func (u *Upstream) Validate() Problems {
	var p Problems
	s := &u.Spec
	u.validate(KindUpstream, u.Spec, &p)
	u.Spec.Limits.validate("/spec/limits", &p)
	for _, tool := range slices.Sorted(maps.Keys(u.Spec.ToolLimits)) {
		u.validateToolLimits(tool, &p)
	}
	if s.URL == "" {
		p.add("/spec/url", "is missing: give the URL of the MCP endpoint or REST API, such as https://accounting.example/mcp")
	} else {
		checkURL("/spec/url", s.URL, s.Insecure, &p)
	}
	s.OpenAPI.validate(&p)
	s.Listing.validate(&p)
	s.validateRecording(&p)
	u.validatePassHeaders(&p)
	s.validatePlainHeaders(&p)
	if s.Timeout < 0 || s.Timeout > maxTimeout {
		p.add("/spec/timeout", "%s is not between 0 and 24h", time.Duration(s.Timeout))
	}
	s.OnStale.validate(&p)
	checkRegions("/spec/regions", s.Regions, &p)
	checkCACert(s.CACert, &p)
	s.validateClientCert(&p)
	u.validateCredential(&p)
	return p
}

func (u *Upstream) validateCredential(p *Problems) {
	c := &u.Spec.Credential
	u.Spec.validateGrant(p)
	c.validateHeaders(p)
	c.Assertion.validate("/spec/credential/assertion", p)
	if c.Shared && u.Spec.UserData && !u.Spec.AllowService {
		p.add("/spec/credential/shared", "gives all callers the data of one account, which userData: true forbids: "+
			"set allowService: true to share it anyway")
	}
	isService := c.Source() == raftfsm.SourceSharedKey || c.Source() == raftfsm.SourceServiceToken
	if isService && u.Spec.UserData &&
		!u.Spec.AllowService {
		p.add("/spec/credential/grant", "%s gives all callers the same access, which userData: true forbids: "+
			"use authorization_code or static with eachUser: true for per-user credentials, or set allowService: true to share one", c.Grant)
	}
}

func (c *CredentialSpec) validateStatic(s *UpstreamSpec, p *Problems) {
	const at = "/spec/credential"
	if c.Header.Name != "" || c.Header.Value.Given() || len(c.Headers)+len(c.Query)+len(c.Path) == 0 {
		c.Header.validate(at+"/header", c.EachUser, p)
	}
	if c.EachUser && len(c.Query)+len(c.Path) > 0 {
		p.add(at+"/eachUser", "works only with headers: remove query and path")
		return
	}
	if c.EachUser && c.Header.Name == "" && len(c.Headers) > 0 && !slices.ContainsFunc(c.Headers, c.isEnteredByUser) {
		p.add(at+"/eachUser", "leaves nothing for users to enter: add a header without a value")
	}
	seen := map[string]bool{}
	for i, q := range c.Query {
		at := fmt.Sprintf("%s/query/%d", at, i)
		q.validateParameter(at, p)
		if seen[q.Name] {
			p.add(at+"/name", "%q is listed twice", q.Name)
		}
		seen[q.Name] = true
	}
	s.validatePathKeys(p)
}

// Warnings returns messages about settings that are valid but probably mistakes.
func (u *Upstream) Warnings() (warnings []string) {
	c := &u.Spec.Credential
	for _, h := range append([]StaticHeader{c.Header}, c.Headers...) {
		if text := h.Value.Value().ExposeString(); strings.EqualFold(h.Name, "Authorization") && text != "" && !strings.Contains(text, " ") {
			warnings = append(warnings, "the value of Authorization has no scheme: most servers expect one, such as \"Bearer TOKEN\"")
		}
	}
	for name, text := range map[string]string{
		"caCert": u.Spec.CACert.String(), "clientCert": u.Spec.ClientCert.String(), "certificate": c.Certificate.String(),
	} {
		if since := expiredSince(text); !since.IsZero() {
			warnings = append(warnings, name+" expired on "+since.UTC().Format(time.DateOnly))
		}
	}
	return slices.Concat(warnings, u.Spec.plainHeaderWarnings(), variableWarnings(u))
}

// validate checks one header of the static grant. If eachUser is set, users enter the value, so the document must not contain one.
func (h *StaticHeader) validate(at string, eachUser bool, p *Problems) {
	checkHeaderName(at+"/name", h.Name, p)
	if eachUser {
		if h.Value.Given() {
			p.add(at+"/value", "has no effect with eachUser: true, because each user enters their own value")
		}
		return
	}
	h.validateGiven(at, p)
	text := h.Value.Value().ExposeString()
	switch {
	case text == "":
	case !httpguts.ValidHeaderFieldValue(text) || strings.TrimSpace(text) != text:
		p.add(at+"/value", "%s", invalidHeaderValue)
	}
}

func checkHeaderName(at, name string, p *Problems) {
	switch {
	case name == "":
		p.add(at, "is missing: name the header that carries the value, such as Authorization")
	case !httpguts.ValidHeaderFieldName(name):
		p.add(at, "%q is not a valid header name", name)
	case IsReservedHeader(name):
		p.add(at, "%s is set by the gateway itself", name)
	}
}

func (h *StaticHeader) validateParameter(at string, p *Problems) {
	if h.Name == "" || len(h.Name) > 128 || !printable(h.Name) {
		p.add(at+"/name", "must be 1 to 128 printable characters: name the parameter that carries the value, such as api_key")
	}
	h.validateGiven(at, p)
}

func (h *StaticHeader) validateGiven(at string, p *Problems) {
	if !h.Value.Given() {
		p.add(at+"/value", "is missing: give the value, or {set: true} to keep the stored one")
	}
	if len(h.Value.Value().Expose()) > maxValueBytes {
		p.add(at+"/value", "is larger than 64 KiB")
	}
	if hidden, found := textfile.Invisible(h.Value.Value().Expose()); found {
		p.add(at+"/value", "%s", invisibleProblem(hidden))
	}
}

// IsReservedHeader reports whether a header controls HTTP or MCP framing, so that overriding it would break the request.
func IsReservedHeader(name string) bool {
	name = strings.ToLower(name)
	return strings.HasPrefix(name, "mcp-") || strings.HasPrefix(name, "sec-") || slices.Contains([]string{
		"accept", "accept-encoding", "connection", "content-encoding", "content-length", "content-type", "cookie2", "date", "expect",
		"host", "keep-alive", "last-event-id", "origin", "proxy-connection", "te", "trailer", "transfer-encoding", "upgrade", "via",
		"sallyport-assertion",
	}, name)
}

func (c *CredentialSpec) validateClient(s *UpstreamSpec, p *Problems) {
	c.validateServer(s.Insecure, p)
	checkClientID("/spec/credential/clientID", c.ClientID, p)
	c.validateClientAuth(p)
	checkPrintable("/spec/credential/audience", c.Audience, p)
}

// validateServer checks the fields that select the authorization server, and the scopes and resource to request from it.
func (c *CredentialSpec) validateServer(insecure bool, p *Problems) {
	const at = "/spec/credential"
	if c.Issuer != "" && c.TokenURL != "" && c.AuthorizeURL == "" {
		p.add(at+"/tokenURL", "cannot be combined with issuer: give only one of them")
	}
	if c.Issuer != "" && checkURL(at+"/issuer", c.Issuer, insecure, p) && strings.Contains(c.Issuer, "?") {
		p.add(at+"/issuer", "has a query, which an issuer cannot have (RFC 8414)")
	}
	if c.TokenURL != "" {
		checkURL(at+"/tokenURL", c.TokenURL, insecure, p)
	}
	checkScopes(at+"/scopes", c.Scopes, p)
	if c.Resource != "" {
		if u, err := url.Parse(c.Resource); err != nil || !u.IsAbs() || strings.Contains(c.Resource, "#") {
			p.add(at+"/resource", "%q is not an absolute URI without a fragment (RFC 8707)", c.Resource)
		}
		if c.OmitResource {
			p.add(at+"/omitResource", "contradicts resource: give only one of them")
		}
	}
}

func checkClientID(at, id string, p *Problems) {
	if id == "" {
		p.add(at, "is missing: give the client id under which the gateway is registered")
	}
	checkPrintable(at, id, p)
}

func checkPrintable(at, text string, p *Problems) {
	if !printable(text) {
		p.add(at, "must consist of printable characters")
	}
}

func checkScopes(at string, scopes []string, p *Problems) {
	for i, scope := range scopes {
		if !scopeToken(scope) {
			p.add(fmt.Sprintf("%s/%d", at, i), "%q is not a valid scope: list each scope as a separate item (RFC 6749, section 3.3)", scope)
		}
	}
}

func checkCACert(text Text, p *Problems) {
	if pem := text.String(); pem != "" {
		if err := checkCertificates(pem); err != nil {
			p.add("/spec/caCert", "%s", err)
		}
	}
}

func (c *CredentialSpec) validateClientAuth(p *Problems) {
	const at = "/spec/credential"
	if auth := c.clientAuth(); auth == raftfsm.ClientAuthNone {
		p.add(at+"/clientAuth", "none is not supported with grant: %s: use client_secret_basic, client_secret_post or private_key_jwt", c.Grant)
	} else if auth != raftfsm.PrivateKeyJWT && !c.ClientSecret.Given() {
		p.add(at+"/clientSecret", "is missing: give the secret, a privateKey, or {set: true} to keep the stored secret")
	}
	c.clientFields().validate(at, p)
}

// clientAuth returns the declared client authentication method, or infers it from the other fields. An empty result means that the gateway
// determines the method later, from the authorization server or when it registers itself.
func (c *CredentialSpec) clientAuth() raftfsm.ClientAuth {
	switch {
	case c.ClientAuth != "":
		return c.ClientAuth
	case c.PrivateKey.Given():
		return raftfsm.PrivateKeyJWT
	case c.Grant == raftfsm.GrantAuthorizationCode && c.ClientID != "" && !c.ClientSecret.Given(),
		c.Grant == raftfsm.GrantTokenExchange && c.ClientID == "" && !c.ClientSecret.Given():
		return raftfsm.ClientAuthNone
	default:
		return ""
	}
}

func (c *CredentialSpec) validateIDJAG(s *UpstreamSpec, p *Problems) {
	c.validateClient(s, p)
	if c.TokenURL != "" && c.Issuer == "" && c.Audience == "" {
		p.add("/spec/credential/audience", "is missing: an identity assertion must name the issuer that redeems it: set audience or issuer")
	}
}

// checkURL adds a problem to p if text is not an acceptable URL, and reports whether it is acceptable. insecure permits plain http.
func checkURL(at, text string, insecure bool, p *Problems) bool {
	return checkAddress(at, text, insecure, "use https, or set insecure: true", p)
}

// checkSecureURL validates a URL in a field that has no option to allow plain http, which is therefore permitted only to loopback.
func checkSecureURL(at, text string, p *Problems) bool {
	return checkAddress(at, text, false, "use https", p)
}

func checkAddress(at, text string, insecure bool, instead string, p *Problems) bool {
	u, err := url.Parse(text)
	hidden, found := textfile.Invisible([]byte(text))
	switch {
	case found:
		p.add(at, "%s", invisibleProblem(hidden))
	case err != nil || u.Host == "" || u.Hostname() == "":
		p.add(at, "is not a URL with a host: begin it with https:// and the host's name")
	case u.User != nil:
		p.add(at, "contains a user name or password: move it to the credential")
	case u.Fragment != "" || strings.Contains(text, "#"):
		p.add(at, "has a fragment, which is never sent: remove it")
	case u.Scheme == "https":
		return true
	case u.Scheme != "http":
		p.add(at, "has the scheme %q: use https", u.Scheme)
	case !insecure && !loopback.IsReserved(u.Hostname()):
		p.add(at, "is plain http to another machine, which is not encrypted: %s", instead)
	default:
		return true
	}
	return false
}

func scopeToken(s string) bool {
	return s != "" && len(s) <= 256 && !strings.ContainsFunc(s, func(r rune) bool {
		return r < 0x21 || r > 0x7e || r == '"' || r == '\\'
	})
}

func checkRegions(at string, regions []string, p *Problems) {
	regionName := regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9-]{0,62}$`)
	for i, region := range regions {
		if !regionName.MatchString(region) || slices.Contains(regions[:i], region) {
			p.add(fmt.Sprintf("%s/%d", at, i), "%q is listed twice, or is not a valid region name: use a node's --region", region)
		}
	}
}

func (u *Upstream) validateToolLimits(name string, p *Problems) {
	at := "/spec/toolLimits/" + name
	limits := u.Spec.ToolLimits[name]
	tool := name
	limits.validate(at, p)
	if upstream, rest, ok := toolname.Split(name); ok && upstream == u.Metadata.Name {
		tool = rest
	}
	switch {
	case limits.PerDay == 0:
	case toolname.IsPattern(name):
		p.add(at, "sets perDay, which needs a tool's exact name: name each tool, or cap the server in spec.limits")
	case toolname.Lookup(u.Spec.ToolLimits, u.Metadata.Name, tool).PerDay != limits.PerDay:
		p.add(at, "sets perDay, which would have no effect because another entry names the same tool: merge the two")
	}
}
