package raftfsm

import "github.com/sallyport-gateway/sallyport/raftfsm/internal/store"

// RepeatsClaim reports whether an identity provider is known to include a claim when it refreshes a sign-in. If it is, a refresh without
// the claim means that the user has lost it. The evidence may come from any user whose sign-in is still active, because a user can lose a
// claim before their own first refresh.
func (v View) RepeatsClaim(idp, claim string) bool {
	for u := range store.Lookup(v.db, usersByRepeatedClaim, UserID(idp, claim)) {
		if signIn, ok := v.SignInOf(u); ok && signIn.State == CredentialActive {
			return true
		}
	}
	return false
}

func (u *User) repeatedClaimKeys() (keys []string) {
	for _, claim := range u.RepeatedClaims {
		keys = append(keys, UserID(u.IdP, claim))
	}
	return keys
}
