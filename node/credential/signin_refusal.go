package credential

import (
	"cmp"
	"context"
	"errors"
	"net/url"
	"strings"

	"github.com/sallyport-gateway/sallyport/node/credential/provider"
	"github.com/sallyport-gateway/sallyport/node/credential/refresh"
	"github.com/sallyport-gateway/sallyport/node/credential/tokenclient"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// inventedGrant is sent instead of a code or token in order to check that a server accepts the gateway's client.
const inventedGrant = "sallyport-health-check"

// signInRefresh is a request that has tried to refresh a user's sign-in.
type signInRefresh struct {
	endpoint
	provider *raftfsm.IdentityProvider
	signIn   *raftfsm.Credential
	client   *authServerClient
	sent     tokenclient.Request
}

// explainFailure decides what the request's error means for the sign-in and its user.
func (r signInRefresh) explainFailure(ctx context.Context, err error) *refresh.Failure {
	f := failureOf(err)
	isOffline := r.provider.IsOffline(r.signIn)
	answer := classifySignInAnswer(err)
	switch {
	case answer == answerUnexplained && isOffline && r.providerAcceptsClient(ctx, err):
		// The verdict stays unknown, so that a long run of such answers opens the circuit breaker.
		if failed, ok := errors.AsType[*tokenclient.Error](err); ok && failed.IsEmpty {
			f.Reason = "the token endpoint refused without a reason: if it refuses everybody, allow the client the grant refresh_token"
		}
	case answer == answerUnexplained, answer == answerUnrelated:
		r.reportProviderClient(r.provider, err)
		f.Expired = f.Verdict == provider.InvalidToken
		return f
	default:
		f.Verdict = provider.InvalidToken
	}
	f.Answered = true
	f.Expired = true
	f.RefusesUser = isOffline && answer != answerExpired
	// An unexplained refusal is handled like a demand, which stops a leaver but destroys no self-issued token. It may still concern
	// everybody: Glewlwyd answers a client that lacks the grant refresh_token exactly as it answers a revoked token.
	f.IsDemand = answer == answerDemand || answer == answerUnexplained
	if f.IsDemand && !r.store.Read().Has(raftfsm.FeatureSignInDemands) {
		// A refusal still revokes self-issued tokens, so only the demands that version 0.6.0 took for refusals count.
		f.IsDemand = false
		f.RefusesUser = isOffline && hasErrorCode(err, "invalid_grant")
	}
	return f
}

func hasErrorCode(err error, code string) bool {
	failed, ok := errors.AsType[*tokenclient.Error](err)
	return ok && failed.Code == code
}

// providerAcceptsClient checks that an unexplained refusal has come from a provider that accepts the gateway's client. Glewlwyd, for
// example, sends an empty 400 both for a revoked token and for a wrong client secret, and a broken proxy may send one for every request.
//
// The refresh token must not be sent again, so the check redeems an invented code. A working provider refuses that with another OAuth
// error, which does not blame the client.
func (r signInRefresh) providerAcceptsClient(ctx context.Context, refusal error) bool {
	base, _ := publicURL(r.store.Read()) // it is set, because a user has signed in
	check := r.sent
	check.Form = url.Values{
		"grant_type": {"authorization_code"}, "code": {inventedGrant}, "redirect_uri": {base + "/callback"},
		"code_verifier": {strings.Repeat(inventedGrant, 2)}, // RFC 7636 requires 43 characters
	}
	_, err := r.client.ask(ctx, r.signIn.Issuer, check)
	r.reportProviderClient(r.provider, err)
	got, ok := errors.AsType[*tokenclient.Error](err)
	return ok && reasonOf(err) == raftfsm.FailureRefused && !got.Temporary() && kindOfAnswer(err) != kindOfAnswer(refusal)
}

// answerKind is what two answers with the same cause have in common. Their descriptions may differ by a correlation id or the time.
type answerKind struct {
	status  int
	code    string
	isEmpty bool
}

func kindOfAnswer(err error) answerKind {
	e, ok := errors.AsType[*tokenclient.Error](err)
	if !ok {
		return answerKind{}
	}
	ownCode := strings.TrimSuffix(ownErrorCode.FindString(e.Description), ":")
	return answerKind{status: e.Status, code: cmp.Or(e.Code, ownCode), isEmpty: e.IsEmpty}
}

// reportProviderClient updates the health of the gateway's client at an identity provider. It ignores the failures that may concern only
// one user: for a deleted one, some providers respond with HTTP 500.
func (m *Manager) reportProviderClient(p *raftfsm.IdentityProvider, err error) {
	if m.onSignInRefresh != nil && (err == nil || reasonOf(err) == raftfsm.FailureClient || reasonOf(err) == raftfsm.FailureUnreachable) {
		m.onSignInRefresh(p, err)
	}
}
