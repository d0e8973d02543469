package credential

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/sallyport-gateway/sallyport/node/credential/tokenclient"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// errSetup marks a refused exchange that no new sign-in would repair.
var errSetup = errors.New("on-behalf-of is not set up correctly")

// errFreshSignInRefused marks a refused exchange that concerns one user, for whom another sign-in would end in the same way.
var errFreshSignInRefused = errors.New("the user had just signed in, so another sign-in would not help")

// freshSignInAge is how long after a sign-in its age cannot be the reason for a refusal.
const freshSignInAge = 5 * time.Minute

// Entra ID reports all of these as invalid_grant. Only the number in the description tells them apart.
var (
	// AADSTS50013 is the answer to a token for Microsoft Graph, whose signature only Graph can verify. AADSTS500131 names another audience.
	entraWrongAudience = regexp.MustCompile(`\bAADSTS(50013|500131)\b`)
	entraExpired       = regexp.MustCompile(`\bAADSTS500133\b`)
	entraNoConsent     = regexp.MustCompile(`\bAADSTS65001\b`)
)

const adviceConsent = "the gateway's client lacks consent for spec.credential.scopes: " +
	"an administrator must add these permissions to the client at the authorization server, and grant admin consent"

func lacksConsent(e *tokenclient.Error) bool {
	return e.Consent || entraNoConsent.MatchString(e.Description)
}

// IsSubjectExpired reports whether an exchange is known to have been refused because the user's token has expired.
func IsSubjectExpired(e *tokenclient.Error) bool { return entraExpired.MatchString(e.Description) }

// PresentedTokenAdvice returns the likely cause and the remedy for the refusal of a presented token, or "". The caller may see it.
func PresentedTokenAdvice(u *raftfsm.Upstream, e *tokenclient.Error) string {
	switch {
	case entraWrongAudience.MatchString(e.Description):
		return "the token must be issued for the API of the client " + u.ClientID
	case lacksConsent(e):
		return adviceConsent
	}
	return ""
}

// asksForInteraction reports whether the server has said that the user must do something at a sign-in (OpenID Connect Core 3.1.2.6).
func asksForInteraction(e *tokenclient.Error) bool {
	return e.Claims != "" || lacksConsent(e) || e.Code == "interaction_required" || e.Code == "login_required"
}

// isFreshSignIn reports whether a new sign-in would bring the same tokens. A sign-in that was refused while it was fresh stays so, or the
// user would be asked again every few minutes.
func (m *Manager) isFreshSignIn(u *raftfsm.Upstream, user string, signIn *raftfsm.Credential, p *raftfsm.IdentityProvider) bool {
	record, ok := m.store.Read().User(user)
	if !ok || signIn.UpstreamIndex < p.ModifyIndex {
		return false
	}
	last, _ := m.backoffFor(u, raftfsm.CredentialID(u.Name, raftfsm.UserSubject(user)))
	wasRefused := last.signIn == signIn.UpstreamIndex && errors.Is(last.err, errFreshSignInRefused)
	return wasRefused || m.now().Sub(time.UnixMilli(record.LoginTime)) < freshSignInAge
}

// explainRefusal turns the refusal of a stored sign-in into an error that asks the user to sign in again only if that can help. It records
// the refusal as the upstream's last error, and returns other errors unchanged.
func (m *Manager) explainRefusal(
	u *raftfsm.Upstream, user string, signIn *raftfsm.Credential, p *raftfsm.IdentityProvider, err error,
) error {
	failed, ok := errors.AsType[*tokenclient.Error](err)
	if !ok || !errors.Is(err, errSubjectRefused) {
		return err
	}
	advice := ""
	canSignInHelp := true
	switch {
	case entraWrongAudience.MatchString(failed.Description):
		// A sign-in from before the provider's last change may only lack a scope that has been added since.
		advice = audienceFor(u)
		canSignInHelp = signIn.UpstreamIndex < p.ModifyIndex
	case entraNoConsent.MatchString(failed.Description):
		// Only the scope .default makes Entra's consent page include the permissions for other APIs.
		advice = adviceConsent
		canSignInHelp = slices.ContainsFunc(p.Scopes, func(scope string) bool { return strings.HasSuffix(scope, "/.default") })
	case failed.Consent:
		advice = adviceConsent
	}
	if advice != "" {
		err = fmt.Errorf("%s: %w", advice, err)
	}
	switch {
	case !canSignInHelp:
		err = fmt.Errorf("%w: %w", errSetup, err)
	case !asksForInteraction(failed) && m.isFreshSignIn(u, user, signIn, p):
		err = fmt.Errorf("%w: %w", errFreshSignInRefused, err)
		canSignInHelp = false
	}
	m.LastErrors.upstreamFailed(u, err)
	if canSignInHelp {
		return fmt.Errorf("%w again: %w", errSignIn, err)
	}
	return err
}
