package credential

import (
	"time"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// SignInProblem returns a clause that says why a user's stored sign-in cannot be exchanged for tokens, or "" if it may be. The user may
// read the clause too.
func SignInProblem(view raftfsm.View, user string, now time.Time) string {
	if _, ok := mayBeSignedIn(view, user, now); ok {
		return ""
	}
	switch c, ok := identityOf(view, user); {
	case !ok, c.State == raftfsm.CredentialEmpty:
		return "the gateway has no tokens from the last sign-in"
	case c.State == raftfsm.CredentialActive:
		expiry := time.UnixMilli(c.ExpireTime).UTC().Format(time.DateTime)
		return "the sign-in expired on " + expiry + " UTC, and the identity provider issued no refresh token"
	case c.State == raftfsm.CredentialRevoked:
		return "the sign-in was revoked"
	}
	return "the sign-in can no longer be renewed"
}

// WhyMustSignIn returns the SignInProblem if it stops the user's calls to a server now. A token from an earlier exchange outlasts the
// sign-in.
func WhyMustSignIn(view raftfsm.View, u *raftfsm.Upstream, user string, now time.Time) string {
	if u.Source() != raftfsm.SourceExchange {
		return ""
	}
	if c, ok := view.Credential(u.CredentialFor(user)); ok && c.State == raftfsm.CredentialActive && c.IsUnexpired(now) {
		return ""
	}
	return SignInProblem(view, user, now)
}
