package credential

import (
	"github.com/go-jose/go-jose/v4/jwt"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// previousRefreshToken returns the stored refresh token, for a reconnection whose response has none: some servers issue one only at the
// first consent. It returns nothing if the token belongs to another account, or if it is single-use and may have been sent already.
func (m *Manager) previousRefreshToken(view raftfsm.View, next *raftfsm.Credential) crypto.Secret {
	old, ok := view.Credential(next.ID)
	if !ok || !mayShareGrant(old, next) {
		return crypto.Secret{}
	}
	// An administrator often reconnects because they have shared their own account by mistake. The next refresh must not bring it back.
	if next.IsSharedAccount() && (old.Account == "" || next.Account == "") {
		return crypto.Secret{}
	}
	u, _ := view.Upstream(next.Upstream)
	idle := old.State == raftfsm.CredentialActive && old.Attempt == nil && !view.MayBeSpent(old)
	if !idle && !profileOf(u, old.Issuer, old.TokenURL).Reuse.Repeatable() {
		return crypto.Secret{}
	}
	sealed, ok := view.Secret(raftfsm.RefreshSecret(old.ID, old.Generation))
	if !ok {
		return crypto.Secret{}
	}
	token, err := m.sealing.open(sealed)
	if err != nil {
		m.log.Warn("cannot open the previous refresh token", "credential", next.ID, "error", err)
	}
	return token
}

// mayShareGrant reports whether old has a refresh token that may belong to the same account and client as next.
func mayShareGrant(old, next *raftfsm.Credential) bool {
	if old.Aside != nil { // it was granted for another recipient, or by another person with the same subject
		return false
	}
	isSameClient := old.Issuer == next.Issuer && old.TokenURL == next.TokenURL && old.ClientID == next.ClientID
	isOtherAccount := old.Account != "" && next.Account != "" && old.Account != next.Account
	return len(old.RefreshHash) > 0 && isSameClient && !isOtherAccount
}

// mustKeepSharedAccount reports whether next, which has no refresh token and cannot take over the stored one, must not replace a working
// shared account. Storing next alone would stop all callers when its access token expires, and a server that issues a refresh token only
// at the first consent would not issue another. Joining the two could mix two accounts, or present a token twice.
func mustKeepSharedAccount(view raftfsm.View, next *raftfsm.Credential) bool {
	old, ok := view.Credential(next.ID)
	if !ok || !next.IsSharedAccount() || !mayShareGrant(old, next) {
		return false
	}
	return old.State == raftfsm.CredentialActive && !IsWithheld(view, old)
}

// accountIn returns the subject of an ID token, or "". The signature is not checked, because the token came directly from its issuer.
func accountIn(idToken crypto.Secret) string {
	var claims jwt.Claims
	if parsed, err := jwt.ParseSigned(idToken.ExposeString(), signatureAlgorithms()); err != nil ||
		parsed.UnsafeClaimsWithoutVerification(&claims) != nil {
		return ""
	}
	return claims.Subject
}
