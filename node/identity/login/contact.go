package login

import (
	"cmp"

	"github.com/sallyport-gateway/sallyport/node/identity/issuer"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// readContact returns old with the name, login and address in token. old is zero at a sign-in. Refreshed tokens often have fewer claims, so
// a missing claim changes nothing, and a substitute replaces only an earlier substitute.
func readContact(token *issuer.Token, old raftfsm.Contact) raftfsm.Contact {
	next := old
	username, email := token.String("preferred_username"), token.String("email")
	name := displayable(token.String("name"))
	if old.Name == old.Login {
		name = cmp.Or(name, displayable(username))
	}
	login := cmp.Or(username, token.String("upn")) // version 1 tokens of Microsoft Entra have upn
	if old.Login == old.Email {
		login = cmp.Or(login, email)
	}
	next.Name, next.Login = cmp.Or(name, old.Name), cmp.Or(displayable(login), old.Login)
	if email == "" {
		return next
	}
	next.Email = displayable(email)
	switch string(token.Claim("email_verified")) { // some providers send a string
	case `false`, `"false"`:
		next.Email, next.EmailVerified = "", false
	case `true`, `"true"`:
		next.EmailVerified = next.Email != ""
	default:
		next.EmailVerified = old.EmailVerified && next.Email == old.Email
	}
	return next
}
