package upstream

import (
	"github.com/go-jose/go-jose/v4/jwt"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// previousRefreshToken returns the stored refresh token, for a reconnection whose response has none: some servers issue one only at the
// first consent. It returns nothing if the token belongs to another account, or if it is single-use and may have been sent already.
func (m *Manager) previousRefreshToken(view raftfsm.View, next *raftfsm.Credential) crypto.Secret {
	old, ok := view.Credential(next.ID)
	if !ok || len(old.RefreshHash) == 0 {
		return crypto.Secret{}
	}
	if old.Issuer != next.Issuer || old.TokenURL != next.TokenURL || old.ClientID != next.ClientID {
		return crypto.Secret{}
	}
	if old.Aside != nil { // it was granted for another recipient, or by another person with the same subject
		return crypto.Secret{}
	}
	if old.Account != "" && next.Account != "" && old.Account != next.Account {
		m.log.Info("a user connected a different account, and the authorization server issued no refresh token for it", "credential", next.ID)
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

// accountIn returns the subject of an ID token, or "". The signature is not checked, because the token came directly from its issuer.
func accountIn(idToken crypto.Secret) string {
	var claims jwt.Claims
	if parsed, err := jwt.ParseSigned(idToken.ExposeString(), signatureAlgorithms()); err != nil ||
		parsed.UnsafeClaimsWithoutVerification(&claims) != nil {
		return ""
	}
	return claims.Subject
}
