package identity

import (
	"fmt"
	"slices"
	"time"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// pauseAfter is how long agents keep working for a user after the identity provider last confirmed that user.
const pauseAfter = 24 * time.Hour

// IsPaused reports whether the agents that act for a user must wait for a sign-in. A refusal counts even if this node's clock is behind.
func IsPaused(view raftfsm.View, u *raftfsm.User, now time.Time) bool {
	deadline := confirmationDeadline(view, u)
	return isPausedByRefusal(view, u) || (!deadline.IsZero() && !now.Before(deadline))
}

// PauseTime returns when a user's agents pause, or zero if they never do.
func PauseTime(view raftfsm.View, u *raftfsm.User) time.Time {
	if isPausedByRefusal(view, u) {
		return time.UnixMilli(view.RefusedTime(u)).UTC()
	}
	return confirmationDeadline(view, u)
}

// isPausedByRefusal spares the users whose departure SCIM would report, because providers also refuse sign-ins that have merely expired.
func isPausedByRefusal(view raftfsm.View, u *raftfsm.User) bool {
	return view.RefusedTime(u) != 0 && !view.IsProvisioned(u)
}

// isPausedWithSignIn reports whether the token rests on its user's sign-in, and must wait for a new one. That holds for the tokens of the
// user's apps, for their self-issued tokens, and for those that derive from either. Only a demand to sign in leaves a refused user such a
// token, and it pauses under SCIM too.
func (t *verifiedToken) isPausedWithSignIn(view raftfsm.View, u *raftfsm.User, now time.Time) bool {
	restsOnSignIn := slices.ContainsFunc(t.origins, func(id string) bool {
		record, isGatewayToken := view.GatewayToken(id)
		return !isGatewayToken || record.SelfIssued // the other origins are authorizations
	})
	return restsOnSignIn && MustSignIn(view, u, now)
}

// MustSignIn reports whether a user's apps and self-issued tokens wait for a sign-in, even if other agents do not.
func MustSignIn(view raftfsm.View, u *raftfsm.User, now time.Time) bool {
	deadline := DailySignInDeadline(view, u)
	return view.RefusedTime(u) != 0 || (!deadline.IsZero() && !now.Before(deadline))
}

// DailySignInDeadline returns when a user's sign-in lapses because nothing would report their departure, or zero if something would.
func DailySignInDeadline(view raftfsm.View, u *raftfsm.User) time.Time {
	p, ok := view.IdentityProvider(u.IdP)
	if !ok || !view.Has(raftfsm.FeatureDailySignIn) || isReportedBySCIM(view, u) {
		return time.Time{}
	}
	if _, isChecked := checkedSignIn(view, p, u); isChecked {
		return time.Time{}
	}
	confirmed := max(view.Level16Time(), u.RestoreTime, u.LoginTime)
	for _, alias := range view.AliasesOf(u) { // after a change of spec.claims.user, the person signs in under another id
		confirmed = max(confirmed, alias.LoginTime)
	}
	if signIn, ok := view.SignInOf(u); ok { // a refresh within the provider's session confirms the user too
		confirmed = max(confirmed, signIn.ObtainTime)
	}
	return time.UnixMilli(confirmed).Add(pauseAfter).UTC()
}

// isReportedBySCIM is false after a restore, because SCIM does not repeat the deactivations that the backup lacks.
func isReportedBySCIM(view raftfsm.View, u *raftfsm.User) bool {
	return view.IsProvisioned(u) && !view.IsUnconfirmed(u)
}

// confirmationDeadline returns by when a sign-in or a successful refresh must confirm a user, or zero if none has to. The kind of failure
// does not matter: for a deleted user, some providers respond with HTTP 500.
func confirmationDeadline(view raftfsm.View, u *raftfsm.User) time.Time {
	p, ok := view.IdentityProvider(u.IdP)
	if !ok || isReportedBySCIM(view, u) {
		return time.Time{}
	}
	signIn, ok := checkedSignIn(view, p, u)
	if !ok {
		return time.Time{}
	}
	// Sign-ins from before the upgrade to hourly checks get a full day, but nodes below level 9 already counted from a rejected refresh.
	// They did so only for the scope offline_access, not for Google's access_type.
	start := p.ChecksSince
	hasScope := signIn.Scope == raftfsm.ScopeOffline || slices.Contains(p.Scopes, raftfsm.ScopeOffline)
	if hasScope && signIn.State == raftfsm.CredentialEnded && (start == 0 || signIn.ModifyTime < start) {
		start = signIn.ModifyTime
	}
	start = max(start, u.RestoreTime)
	if start == 0 {
		return time.Time{}
	}
	return time.UnixMilli(max(start, u.LoginTime, signIn.ObtainTime)).Add(pauseAfter).UTC()
}

// checkedSignIn returns the credential of a user's sign-in if the gateway had an offline refresh token at or after the last sign-in.
// Without one, the provider cannot confirm the user: see DailySignInDeadline.
func checkedSignIn(view raftfsm.View, p *raftfsm.IdentityProvider, u *raftfsm.User) (*raftfsm.Credential, bool) {
	c, ok := view.SignInOf(u)
	switch {
	case !ok || !p.IsOffline(c):
		return nil, false
	case c.State == raftfsm.CredentialActive:
		return c, len(c.RefreshHash) > 0
	}
	return c, u.LoginTime <= c.ModifyTime
}

// CountLostSignIns counts the users who still have access although the gateway can no longer ask their identity provider about them: it has
// given their sign-in up, or its refreshes have failed for a whole round of checks. SCIM would report the departure of a provisioned user.
func CountLostSignIns(view raftfsm.View, p *raftfsm.IdentityProvider, now time.Time) (lost int) {
	for c := range view.SignIns(p.Name) {
		isGivenUp := c.State == raftfsm.CredentialUncertain || c.State == raftfsm.CredentialEnded
		keepsFailing := c.Failures > 0 && now.Sub(time.UnixMilli(c.ObtainTime)) > 2*raftfsm.SignInCheckInterval
		if !isGivenUp && !keepsFailing {
			continue
		}
		u, ok := view.User(c.User())
		if !ok || !needsSignInChecks(view, u) || IsPaused(view, u, now) {
			continue
		}
		if _, wasChecked := checkedSignIn(view, p, u); wasChecked { // LeaverWarnings counts the others
			lost++
		}
	}
	return lost
}

// needsSignInChecks reports whether a user has access that SCIM would not end.
func needsSignInChecks(view raftfsm.View, u *raftfsm.User) bool {
	return !u.HasOwnBlock() && u.RevokedIndex <= u.GrantIndex && !view.IsProvisioned(u)
}

// LeaverWarnings returns a warning for operators if the gateway cannot learn that users of an identity provider have left, so that they
// must sign in daily.
func LeaverWarnings(view raftfsm.View, p *raftfsm.IdentityProvider) []string {
	if p.ClientID == "" || len(p.Keys) > 0 {
		return nil
	}
	var users, unchecked int
	for u := range view.Users() {
		if u.IdP != p.Name || !needsSignInChecks(view, u) {
			continue
		}
		users++
		if _, ok := checkedSignIn(view, p, u); !ok {
			unchecked++
		}
	}
	effect := "they must sign in daily"
	if !view.Has(raftfsm.FeatureDailySignIn) {
		effect = "they keep their access until they are revoked, and must sign in daily once the upgrade is finished"
	}
	switch {
	case p.AgentClaim != "" && users == 0: // probably an issuer of workload tokens
		return nil
	case p.Provisions() && unchecked > 0:
		return []string{fmt.Sprintf("the gateway cannot learn that users have left if they have neither a SCIM account nor a refresh token, "+
			"as %d now do, so %s: provision them, or add offline_access to spec.scopes and have them sign in", unchecked, effect)}
	case p.Provisions():
		return nil
	case !p.RequestsOfflineAccess() && !p.MayDefaultToOfflineAccess():
		return []string{"the gateway cannot learn that users have left, so " + effect + ": " +
			"add offline_access to spec.scopes (for Google, access_type: offline to spec.authorizeParams), or set spec.provisioning"}
	case unchecked > 0:
		return []string{fmt.Sprintf("the gateway has no refresh token for %d of %d users and cannot learn that they have left, so %s: "+
			"allow the client refresh tokens and the scope offline_access at the identity provider, and have these users sign in, "+
			"or set spec.provisioning", unchecked, users, effect)}
	}
	return nil
}
