package manifest

import (
	"maps"
	"net/url"
	"slices"
	"strings"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// validateExchange checks the token_exchange grant, which may have a public client or none (RFC 8693 section 2.1).
func (c *CredentialSpec) validateExchange(s *UpstreamSpec, p *Problems) {
	const at = "/spec/credential"
	if c.clientAuth() == raftfsm.ClientAuthNone {
		c.validateServer(s.Insecure, p)
		c.clientFields().validate(at, p)
		checkPrintable(at+"/clientID", c.ClientID, p)
		checkPrintable(at+"/audience", c.Audience, p)
		if c.Actor {
			p.add(at+"/actor", "needs a client with a secret or a key, which obtains the actor's token")
		}
	} else {
		c.validateClient(s, p)
	}
	if c.PresentedToken && c.SubjectToken == "id_token" {
		p.add(at+"/presentedToken", "exchanges access tokens: remove it, or subjectToken: id_token")
	}
	if kind := c.SubjectTokenType; kind != "" && !slices.Contains([]string{"access_token", "id_token", "jwt"}, kind) {
		if u, err := url.Parse(kind); err != nil || !u.IsAbs() || !scopeToken(kind) {
			p.add(at+"/subjectTokenType", "%q is not access_token, id_token, jwt or an absolute URI", kind)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(c.TokenParams)) {
		if problem := parameterProblem(name, c.TokenParams[name], fixedTokenParameter); problem != "" {
			p.add(at+"/tokenParams", "%q %s", name, problem)
		}
	}
}

// fixedTokenParameter reports whether a parameter of a token exchange has a field of its own, or would hold a secret in clear.
func fixedTokenParameter(name string) bool {
	name = strings.ToLower(name)
	return strings.HasPrefix(name, "client_") || strings.HasSuffix(name, "_token") || slices.Contains([]string{
		"actor_token_type", "assertion", "audience", "grant_type", "password", "resource", "scope", "subject_token_type",
	}, name)
}
