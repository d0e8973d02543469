package manifest

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	jsonv2 "github.com/go-json-experiment/json"
	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const (
	maxAuthorizeValue          = 1024
	minKeepAlive, maxKeepAlive = Duration(5 * time.Minute), Duration(720 * time.Hour)
)

// validateCode checks the fields of the authorization_code grant. All of them are optional: by default the gateway discovers the
// authorization server and registers itself there.
func (c *CredentialSpec) validateCode(s *UpstreamSpec, p *Problems) {
	const at = "/spec/credential"
	c.validateServer(s.Insecure, p)
	switch {
	case c.AuthorizeURL != "":
		c.validateEndpoints(s.Insecure, p)
	case c.RevocationURL != "":
		p.add(at+"/revocationURL", "needs authorizeURL: otherwise the authorization server's metadata names the endpoint")
	case c.TokenURL != "" && c.Issuer == "":
		p.add(at+"/tokenURL", "does not tell users where to sign in: add authorizeURL, give issuer instead, or omit both to use discovery")
	}
	if c.ClientID != "" && c.Issuer == "" && c.AuthorizeURL == "" {
		p.add(at+"/issuer", "is missing: clientID needs it, so that the server cannot choose which authorization server receives the client")
	}
	if c.ClientID != "" {
		checkClientID(at+"/clientID", c.ClientID, p)
	}
	if c.ClientID != "" && c.Registration != "" {
		p.add(at+"/registration", "has no effect with clientID: remove one of them")
	}
	c.validateCodeClient(p)
	c.Reuse.validate(at+"/reuse", p)
	if c.KeepAlive != 0 && (c.KeepAlive < minKeepAlive || c.KeepAlive > maxKeepAlive) {
		p.add(at+"/keepAlive", "%s is not between 5m and 720h", time.Duration(c.KeepAlive))
	}
	checkAuthorizeParams(at+"/authorizeParams", c.AuthorizeParams, p)
}

func checkAuthorizeParams(at string, params map[string]string, p *Problems) {
	for _, name := range slices.Sorted(maps.Keys(params)) {
		if problem := parameterProblem(name, params[name], fixedParameter); problem != "" {
			p.add(at, "%q %s", name, problem)
		}
	}
}

// validateCodeClient checks the manually registered client, if the document declares one.
func (c *CredentialSpec) validateCodeClient(p *Problems) {
	const at = "/spec/credential"
	secret, auth := c.ClientSecret.Given(), c.clientAuth()
	switch {
	case c.ClientID == "" && secret:
		p.add(at+"/clientSecret", "needs clientID: give both, or omit both to let the gateway register itself")
	case c.ClientID == "" && c.ClientAuth != "":
		p.add(at+"/clientAuth", "needs clientID: give both, or omit both to let the gateway register itself")
	case c.ClientID == "" && c.PrivateKey.Given():
		p.add(at+"/privateKey", "needs clientID: give both, or omit both to let the gateway register itself")
	case !secret && (auth == raftfsm.ClientSecretBasic || auth == raftfsm.ClientSecretPost):
		p.add(at+"/clientSecret", "is missing: give the secret, {set: true} to keep the stored one, or clientAuth: none for a public client")
	default:
		c.clientFields().validate(at, p)
	}
}

// validateEndpoints checks the URLs of an authorization server that publishes no metadata.
func (c *CredentialSpec) validateEndpoints(insecure bool, p *Problems) {
	const at = "/spec/credential"
	checkURL(at+"/authorizeURL", c.AuthorizeURL, insecure, p)
	if c.TokenURL == "" {
		p.add(at+"/tokenURL", "is missing: authorizeURL needs it")
	}
	if c.ClientID == "" {
		p.add(at+"/clientID", "is missing: the gateway cannot register itself at an authorization server without metadata")
	}
	if c.RevocationURL != "" && checkURL(at+"/revocationURL", c.RevocationURL, insecure, p) &&
		raftfsm.Origin(c.RevocationURL) != raftfsm.Origin(c.TokenURL) {
		p.add(at+"/revocationURL", "must have the scheme, host and port of tokenURL, because it receives the same secrets")
	}
}

// parameterProblem explains why a parameter cannot be added to an OAuth request, or returns "" if it can.
func parameterProblem(name, value string, isFixed func(name string) bool) string {
	switch {
	case !authorizeParam.MatchString(name):
		return "is not a valid parameter name: use at most 64 letters, digits, '.', '_' and hyphens"
	case isFixed(name):
		return "is set by the gateway itself: remove it"
	case len(value) > maxAuthorizeValue || !printable(value):
		return fmt.Sprintf("must be at most %d printable characters", maxAuthorizeValue)
	}
	return ""
}

// fixedParameter reports whether an authorization request parameter must not be overridden: it controls the recipient, scope or delivery of
// the code, or it would put a secret in a URL.
func fixedParameter(name string) bool {
	name = strings.ToLower(name)
	return strings.HasPrefix(name, "code_challenge") || strings.HasPrefix(name, "client_") || slices.Contains([]string{
		"code", "code_verifier", "grant_type", "iss", "nonce", "redirect_uri", "registration", "request", "request_uri", "resource",
		"response_mode",
		"response_type", "scope", "state",
	}, name)
}

// Reuse is an authorization server's rule for a refresh token that is presented twice: strict, "grace: DURATION", overlapping or
// non-rotating. In YAML the grace form needs quotes, or is written {grace: DURATION}.
type Reuse string

// UnmarshalJSON accepts a string or {"grace": DURATION}.
func (r *Reuse) UnmarshalJSON(data []byte) error {
	if string(data) == "null" {
		*r = ""
		return nil
	}
	var text string
	if jsontext.Value(data).Kind() == '"' && jsonv2.Unmarshal(data, &text) == nil {
		*r = Reuse(text)
		return nil
	}
	var form struct {
		Grace string `json:"grace"`
	}
	if jsontext.Value(data).Kind() != '{' || jsonv2.Unmarshal(data, &form, jsonv2.RejectUnknownMembers(true)) != nil {
		return errors.New(`must be strict, "grace: DURATION" (in quotes), overlapping or non-rotating`)
	}
	*r = Reuse("grace: " + form.Grace)
	return nil
}

// canonical returns the normalized spelling of the rule, or r unchanged if it does not parse.
func (r Reuse) canonical() string {
	if r == "" {
		return ""
	}
	rule, err := raftfsm.ParseReuse(string(r))
	if err != nil {
		return string(r)
	}
	return rule.String()
}

func (r Reuse) validate(at string, p *Problems) {
	if _, err := raftfsm.ParseReuse(string(r)); r != "" && err != nil {
		p.add(at, "%s", err)
	}
}
