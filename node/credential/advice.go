package credential

import (
	"errors"
	"fmt"
	"regexp"
	"strings"

	"github.com/sallyport-gateway/sallyport/node/credential/discovery"
	"github.com/sallyport-gateway/sallyport/node/credential/provider"
	"github.com/sallyport-gateway/sallyport/node/credential/tokenclient"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// advised appends to an authorization server's refusal the setting that may fix it.
func advised(u *raftfsm.Upstream, err error) error {
	var registration *discovery.RegistrationError
	var failed *tokenclient.Error
	var rejected *authorizationError
	advice := ""
	switch grant := tokenGrants[u.Grant]; {
	case errors.As(err, &registration) && registration.Reason.Code == "invalid_redirect_uri":
		advice = "have that server allow redirect URIs below " + PathCallback + "/ at the gateway's public URL, " +
			"or register a client there and set spec.credential.clientID"
	case errors.As(err, &registration):
		advice = "register a client there and set spec.credential.clientID, and clientSecret if it has one"
	case grant.refusalAdvice != nil:
		if errors.As(err, &failed) && failed.Outcome == tokenclient.Refused {
			advice = grant.refusalAdvice(u)
		}
	case errors.As(err, &failed) && failed.Verdict == provider.InvalidClient: // servers have several codes for it
		advice = settingFor(u, "invalid_client", failed.Description)
	case errors.As(err, &failed) && failed.Outcome == tokenclient.Refused:
		advice = settingFor(u, failed.Code, failed.Description)
	case errors.As(err, &rejected):
		advice = settingFor(u, rejected.reason.Code, rejected.reason.Description)
	}
	if advice == "" {
		return err
	}
	return advisedError{err, advice}
}

type advisedError struct {
	err    error
	advice string
}

func (e advisedError) Error() string { return fmt.Sprintf("%v; %s", e.err, e.advice) }
func (e advisedError) Unwrap() error { return e.err }

// subjectType matches error descriptions that blame the kind of a subject token.
var subjectType = regexp.MustCompile(`(?i)token.type|\bid.?token`)

func settingFor(u *raftfsm.Upstream, code, description string) string {
	switch {
	case code == "invalid_target", strings.Contains(strings.ToLower(description), "audience"):
		return audienceFor(u)
	case code == "invalid_request" && u.Grant == raftfsm.GrantIDJAG && u.PresentedToken && subjectType.MatchString(description):
		return "the identity provider may issue assertions only for ID tokens: " +
			"remove spec.credential.presentedToken, and have users sign in at the gateway"
	case code == "invalid_scope":
		return "set spec.credential.scopes to scopes that the authorization server allows for this client"
	case code == "invalid_client" && u.ClientID != "":
		return "set the right clientID and clientSecret in spec.credential, and the clientAuth that the authorization server requires"
	case code == "unauthorized_client", code == "unsupported_grant_type":
		return fmt.Sprintf("allow the grant %s for this client at the authorization server, or change spec.credential.grant", u.Grant)
	}
	return ""
}

// audienceFor returns advice on naming a token's audience. Some servers ignore the resource parameter (RFC 8707), and some reject it.
func audienceFor(u *raftfsm.Upstream) string {
	if advise := tokenGrants[u.Grant].audienceAdvice; advise != nil {
		return advise(u)
	}
	return adviseResource(u)
}

func adviseResource(*raftfsm.Upstream) string {
	return "set spec.credential.resource to the authorization server's name for the MCP server, or omitResource: true"
}

func adviseAudience(u *raftfsm.Upstream) string {
	if u.Audience != "" {
		return adviseResource(u)
	}
	return "set spec.credential.audience to the authorization server's name for the MCP server"
}

func adviseAuthorizeParams(u *raftfsm.Upstream) string {
	if u.AuthorizeParams["audience"] != "" {
		return adviseResource(u)
	}
	return adviseResource(u) + " and authorizeParams: {audience: ...}"
}

func adviseProviderScope(u *raftfsm.Upstream) string {
	return "the user's access token must be issued for this client: " +
		"add one of its scopes, such as api://" + u.ClientID + "/access, to spec.scopes of the identity provider"
}
