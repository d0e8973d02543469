package people

import (
	"encoding/json"
	"fmt"
	"log/slog"
	"maps"
	"net/http"
	"slices"
	"strings"
	"testing"
)

// fate is what a failed refresh of a person's sign-in does to something that they have.
type fate int

const (
	kept    fate = iota
	paused       // it works again after the next sign-in
	revoked      // it never works again
)

// effect has no field for connected accounts, because the model keeps them after every answer.
type effect struct{ editors, ownTokens fate }

var (
	noEffect  = effect{editors: kept, ownTokens: kept}
	demand    = effect{editors: revoked, ownTokens: paused}
	departure = effect{editors: revoked, ownTokens: revoked}
)

type reply struct {
	status int
	body   string
}

func oauthError(status int, code, description string) reply {
	return reply{status, string(must(json.Marshal(object{"error": code, "error_description": description})))}
}

func invalidGrant(description string) reply { return oauthError(400, "invalid_grant", description) }

func invalidRequest(description string) reply { return oauthError(400, "invalid_request", description) }

func entraError(code string, number int, suberror string) reply {
	return reply{400, fmt.Sprintf(`{"error":%q,"error_description":"AADSTS%d: Trace ID: 1","suberror":%q}`, code, number, suberror)}
}

// answers lists how providers answer the refresh of a sign-in. The sources are Entra ID's reference of error codes and MSAL's suberrors,
// Keycloak's TokenManager.java, Dex's refreshhandlers.go, Glewlwyd's OpenID Connect plugin, and the others' documentation and bug reports.
// The rows for other providers and for proxies are constructed.
var answers = map[string]struct {
	reply  reply
	effect effect
}{
	"standard/invalid-grant":     {invalidGrant(""), departure},
	"standard/interaction":       {oauthError(400, "interaction_required", ""), demand},
	"standard/login":             {oauthError(400, "login_required", ""), demand},
	"standard/consent":           {oauthError(400, "consent_required", ""), demand},
	"standard/account-selection": {oauthError(400, "account_selection_required", ""), demand},
	"standard/wrong-secret":      {oauthError(401, "invalid_client", ""), noEffect},
	"standard/forbidden-grant":   {oauthError(400, "unauthorized_client", ""), noEffect},
	"standard/wrong-scope":       {oauthError(400, "invalid_scope", ""), noEffect},
	"standard/unavailable":       {oauthError(400, "temporarily_unavailable", ""), noEffect},

	"entra/disabled":          {entraError("invalid_grant", 50057, ""), departure},
	"entra/revoked":           {entraError("interaction_required", 50173, ""), departure},
	"entra/consent":           {entraError("invalid_grant", 65001, "consent_required"), demand},
	"entra/second-factor":     {entraError("invalid_grant", 50076, "basic_action"), demand},
	"entra/enrolment":         {entraError("invalid_grant", 50079, ""), demand},
	"entra/external-factor":   {entraError("invalid_grant", 50158, ""), demand},
	"entra/interaction":       {invalidGrant("AADSTS70000: The user could not be authenticated or user interaction is required."), demand},
	"entra/old-password":      {entraError("invalid_grant", 50055, "user_password_expired"), demand},
	"entra/policy-block":      {entraError("invalid_grant", 53003, "message_only"), demand},
	"entra/device-policy":     {entraError("invalid_grant", 53000, ""), demand},
	"entra/other-block":       {entraError("invalid_grant", 50131, "message_only"), demand},
	"entra/unassigned":        {entraError("invalid_grant", 50105, "message_only"), departure},
	"entra/sign-in-frequency": {entraError("invalid_grant", 70043, "bad_token"), noEffect},
	"entra/inactivity":        {entraError("invalid_grant", 700082, ""), noEffect},
	"entra/token-for-itself":  {entraError("invalid_request", 90009, ""), noEffect},

	"okta/revoked":          {invalidGrant("The refresh token is invalid or expired."), departure},
	"google/revoked":        {invalidGrant("Token has been expired or revoked."), departure},
	"google/session-length": {invalidGrant("reauth related error (invalid_rapt)"), noEffect},
	"gitea/revoked":         {invalidGrant("grant does not exist"), departure},
	"hydra/revoked":         {oauthError(401, "token_inactive", "Token is inactive because it is malformed, expired or..."), departure},
	"zitadel/revoked":       {invalidRequest("Errors.User.RefreshToken.Invalid"), departure},

	"auth0/blocked":       {oauthError(403, "invalid_grant", "user is blocked"), departure},
	"auth0/second-factor": {oauthError(403, "mfa_required", "Multifactor authentication required"), demand},
	"auth0/wrong-secret":  {oauthError(401, "access_denied", "Unauthorized"), noEffect},

	"keycloak/revoked":    {invalidGrant("Offline user session not found"), departure},
	"keycloak/consent":    {oauthError(400, "invalid_scope", "Client no longer has requested consent from user"), demand},
	"keycloak/inactivity": {invalidGrant("Offline session not active"), noEffect},
	"keycloak/lifetime":   {invalidGrant("Token is not active"), noEffect},

	"dex/revoked":      {invalidRequest("Refresh token is invalid or has already been claimed by another client."), departure},
	"dex/expired":      {invalidRequest("Refresh token expired."), noEffect},
	"dex/no-token":     {invalidRequest("No refresh token is found in request."), noEffect},
	"dex/removed-user": {oauthError(500, "invalid_request", ""), noEffect},

	"glewlwyd/revoked":      {reply{400, ""}, demand}, // also its answer to a client that may not refresh
	"glewlwyd/wrong-secret": {reply{400, ""}, noEffect},

	"other/denied":       {oauthError(403, "access_denied", ""), demand},
	"other/own-code":     {oauthError(400, "account_closed", ""), demand},
	"other/revoked":      {invalidRequest("Refresh token has been revoked. The user must sign in again."), departure},
	"other/own-fault":    {oauthError(400, "internal_error", "database is locked"), noEffect},
	"other/traced-fault": {invalidRequest("The service has failed. Correlation ID: 1"), noEffect},
	"other/traced-code":  {oauthError(400, "service_fault", "Correlation ID: 1"), noEffect},
	"other/refuses-all":  {invalidRequest(""), noEffect},

	"proxy/page":     {reply{400, "<html><h1>400 Bad Request</h1></html>"}, noEffect},
	"proxy/json":     {reply{400, `{"error":"Bad Request"}`}, noEffect},
	"proxy/empty":    {reply{400, ""}, noEffect},
	"proxy/firewall": {reply{403, `{"error":"forbidden"}`}, noEffect},
	"proxy/outage":   {reply{502, ""}, noEffect},
}

// replyToInventedCode returns how a server that gives the named answer refuses an authorization code.
func replyToInventedCode(answer string) reply {
	switch answer {
	case "glewlwyd/revoked":
		return oauthError(403, "invalid_code", "")
	case "glewlwyd/wrong-secret":
		return oauthError(403, "unauthorized_client", "")
	case "other/traced-fault":
		return invalidRequest("The service has failed. Correlation ID: 2")
	case "other/traced-code":
		return oauthError(400, "service_fault", "Correlation ID: 2")
	case "other/own-code":
		return oauthError(400, "unknown_code", "")
	case "auth0/wrong-secret", "other/refuses-all", "proxy/empty":
		return answers[answer].reply
	}
	return invalidGrant("unknown code")
}

// After each step, the runner calls with all tokens and checks which account they reach. Bob must notice nothing.
func TestEachProvidersAnswerHasItsEffectOnEditorsOwnTokensAndAccounts_Long(t *testing.T) {
	prepare(t)
	for _, name := range slices.Sorted(maps.Keys(answers)) {
		t.Run(name, func(t *testing.T) {
			newRunner(t, slog.DiscardHandler).replay("edit-scopes; connect who=ada; approve-editor who=ada; create-token who=ada; " +
				"approve-editor who=bob; fail-refresh who=ada answer=" + name + "; sign-in who=ada")
		})
	}
}

func TestOperatorsSeeManyRefusalsAndLostSignInsUntilPeopleSignIn(t *testing.T) {
	prepare(t)
	for answer, want := range map[string]string{
		"keycloak/revoked": "refused the sign-ins of 3 of 3 checked users",
		"dex/expired":      "the sign-in of 3 of its users can no longer be checked",
	} {
		h := parseHistory("edit-scopes")
		for _, who := range choices["who"] {
			h = append(h, parseHistory("sign-in who="+who+"; fail-refresh who="+who+" answer="+answer)...)
		}
		h = slices.Concat(h, checkReport(want, true), parseHistory("sign-in who=ada"), checkReport(want, false))
		if _, d := newRunner(t, slog.DiscardHandler).run(h); d != nil {
			t.Errorf("after %s, %s\n%s", answer, d.summary, d.detail)
		}
	}
}

// checkReport returns a step that looks for a text in the report that `sallyport doctor` reads.
func checkReport(text string, want bool) history {
	check := func(w *world, _ step) bool {
		report := w.send(newRequest(http.MethodGet, "/v1/health", w.owner, "", "")).Body.String()
		if got := strings.Contains(report, text); got != want {
			panic(difference{fmt.Sprintf("the report says %q: %t, want %t", text, got, want), report})
		}
		return true
	}
	return history{{action: action{name: "check-report", run: check}}}
}
