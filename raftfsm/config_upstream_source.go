package raftfsm

// Source says whose credential the calls to an upstream use. It is derived from Grant, EachUser and SharedAccount, and never stored.
type Source int

// The sources of credentials.
const (
	SourceUnknown         Source = iota // the grant is not one of Grants
	SourceNone                          // calls carry no credential
	SourceAssertion                     // the gateway signs an assertion about the caller
	SourceSharedKey                     // an operator has entered one key for all callers
	SourcePersonalKey                   // each user enters their own key
	SourceServiceToken                  // the leader obtains one token for all callers, without a user
	SourcePersonalAccount               // each user connects their own OAuth account
	SourceSharedAccount                 // an administrator connects one OAuth account for all callers
	SourceExchange                      // the gateway exchanges each user's sign-in, or the token that came with the call
)

// Grants returns every grant. The tests whose names begin with TestEveryGrant use it to name the places that a new grant is missing from.
func Grants() []Grant {
	return []Grant{
		GrantNone, GrantStatic, GrantClientCredentials, GrantAuthorizationCode, GrantTokenExchange, GrantJWTBearerOBO, GrantIDJAG,
		GrantAssertion, GrantAWSSigV4, GrantGoogleIDToken,
	}
}

// Source returns whose credential the calls to the upstream use. Validation allows EachUser only with GrantStatic, and SharedAccount only
// with GrantAuthorizationCode.
func (u *Upstream) Source() Source {
	switch g := u.Grant; {
	case g == GrantNone:
		return SourceNone
	case g == GrantAssertion:
		return SourceAssertion
	case g == GrantStatic && u.EachUser:
		return SourcePersonalKey
	case g == GrantStatic:
		return SourceSharedKey
	case g == GrantAuthorizationCode && u.SharedAccount:
		return SourceSharedAccount
	case g == GrantAuthorizationCode:
		return SourcePersonalAccount
	case g.IsFetched():
		return SourceServiceToken
	case g.OnBehalf():
		return SourceExchange
	}
	return SourceUnknown
}

// IsKey reports whether the credential is a fixed value that an operator or a user has entered.
func (s Source) IsKey() bool { return s == SourceSharedKey || s == SourcePersonalKey }

// IsOAuthAccount reports whether a person has connected the credential at the upstream's authorization server.
func (s Source) IsOAuthAccount() bool { return s == SourcePersonalAccount || s == SourceSharedAccount }

// IsFromSignIn reports whether the credential derives from a person's sign-in, at the upstream's authorization server or at an identity
// provider.
func (s Source) IsFromSignIn() bool { return s.IsOAuthAccount() || s == SourceExchange }

// IsFromPerson reports whether the credential comes from a person's sign-in or key, and not from the upstream's configuration.
func (s Source) IsFromPerson() bool { return s.IsFromSignIn() || s == SourcePersonalKey }

// NeedsUserToConnect reports whether each user must supply their own credential on the connect page.
func (s Source) NeedsUserToConnect() bool {
	return s == SourcePersonalKey || s == SourcePersonalAccount
}
