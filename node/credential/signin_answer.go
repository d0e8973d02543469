package credential

import (
	"errors"
	"net/http"
	"regexp"
	"strings"

	"github.com/sallyport-gateway/sallyport/node/credential/provider"
	"github.com/sallyport-gateway/sallyport/node/credential/tokenclient"
)

// signInAnswer is what the failed refresh of a sign-in says about its user. The answers of known providers, with their effects, are listed
// in test/people/answers_test.go.
type signInAnswer int

const (
	answerUnrelated   signInAnswer = iota // an outage, a proxy's page, or an error about the gateway's client or request
	answerExpired                         // the sign-in has merely grown old
	answerDemand                          // the user must meet a condition at a sign-in, such as consent, a second factor or a policy
	answerRefused                         // the user may have left
	answerUnexplained                     // a refusal that does not say whether it concerns the user or everybody
)

// The patterns below match tokenclient.Error.Description, which begins with the error code if no standard defines that code. They apply to
// all providers, because a URL does not reveal which product runs there.

// mereExpiry matches the error descriptions that give a sign-in's age as the only reason. The word "expired" is not enough: leavers get
// Okta's "invalid or expired" and Google's "expired or revoked". If a provider changes its words, its users only sign in sooner.
var mereExpiry = matchOneOf(
	`\bAADSTS(70008|700082)\b`,     // Entra ID: inactivity
	`\bAADSTS(70043|700084)\b`,     // Entra ID: the sign-in frequency, or a fixed lifetime
	`\bAADSTS50078\b`,              // Entra ID: the age of the second factor
	`\binvalid_rapt\b`,             // Google: the session length
	`^Offline session not active$`, // Keycloak: inactivity
	`^Token is not active$`,        // Keycloak: a fixed lifetime
	`(?i:^(the )?refresh token (has |is )?expired\.?$)`,
)

// definiteRefusal outweighs the patterns below, because the same answer may also ask for a sign-in, or call the token malformed.
var definiteRefusal = matchOneOf(
	`\bAADSTS(50034|50057|50105)\b`, // Entra ID: a deleted, disabled or unassigned user
	`\bAADSTS(50133|50173)\b`,       // Entra ID: revoked tokens
	`^token_inactive\b`,             // Ory Hydra
	`(?i:refresh.?token (is |was |has been )?revoked)`,
)

var demandWords = matchOneOf(
	`\bAADSTS65001\b`, // Entra ID: consent
	`\bAADSTS(50072|50074|50076|50079|50158)\b`, // Entra ID: a second factor
	`\bAADSTS(5300[0-4]|530032)\b`,              // Entra ID: a Conditional Access policy, which may be a mistake that blocks everybody
	`\bAADSTS70000\b.*interaction is required`,  // Entra ID: this code has other meanings too
	`^mfa_required\b`,                           // Auth0
	`^Client no longer has requested consent`,   // Keycloak
)

// unrelatedWords matches complaints about the form or the rate of requests, and the provider's own faults.
var unrelatedWords = matchOneOf(
	`(?i:param|missing|required|must |malformed|pars(e|ing)|unsupported|not supported|in (the )?request)`,
	`(?i:grant.type|content.type|header|scope|audience|dpop|client.(auth|secret|assertion|credential))`,
	`(?i:rate.?limit|too.many|temporar|try again)`,
	`^(unknown|internal|internal_server)_error\b`,
	`\bAADSTS\d`, // Entra ID has other error codes for users
)

// refusalWords matches descriptions that blame the refresh token or its user.
var refusalWords = matchOneOf(
	`(?i:refresh.?token.*(invalid|revoked))`,
	`(?i:(invalid|unknown|revoked).refresh.?token)`,
	`(?i:\buser (is |was |has been )?(blocked|disabled|deactivated|deleted|not found))`,
)

// ownErrorCode tells a provider's own error code from the "Bad Request" that proxies put into the same field.
var ownErrorCode = regexp.MustCompile(`^[a-z_]+(:|$)`)

func matchOneOf(patterns ...string) *regexp.Regexp {
	return regexp.MustCompile(strings.Join(patterns, "|"))
}

// classifySignInAnswer interprets the error of a sign-in's refresh.
func classifySignInAnswer(err error) signInAnswer {
	e, ok := errors.AsType[*tokenclient.Error](err)
	switch {
	case !ok:
		return answerUnrelated
	case e.Status == http.StatusBadRequest && e.IsEmpty:
		return answerUnexplained
	case e.Outcome != tokenclient.Refused, e.Temporary(), e.Verdict == provider.InvalidClient:
		return answerUnrelated
	case mereExpiry.MatchString(e.Description):
		return answerExpired
	case definiteRefusal.MatchString(e.Description):
		return answerRefused
	case e.Consent, e.NeedsAction, demandWords.MatchString(e.Description):
		return answerDemand
	}
	switch e.Code {
	case "interaction_required", "login_required", "account_selection_required": // e.Consent covers consent_required
		return answerDemand
	case "expired_token":
		return answerExpired
	case "invalid_scope", "invalid_target", "unauthorized_client", "unsupported_grant_type", "use_dpop_nonce", "invalid_dpop_proof":
		return answerUnrelated
	}
	switch {
	case e.Verdict == provider.InvalidToken:
		return answerRefused
	case unrelatedWords.MatchString(e.Description):
		return answerUnrelated
	case refusalWords.MatchString(e.Description):
		return answerRefused
	case e.IsOAuthAnswer() && (e.Code != "" || ownErrorCode.MatchString(e.Description)):
		return answerUnexplained
	}
	return answerUnrelated
}
