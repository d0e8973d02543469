package people

import (
	"crypto/sha256"
	"encoding/base64"
	"net/http"
	"net/url"
	"time"

	"github.com/sallyport-gateway/sallyport/node/identity/admins"
)

// administrator is the person who has the admin role "security".
const administrator = "ada"

// signInAsAdministrator does what `sallyport login` does. It returns an admin token, or "" if the administrator cannot sign in.
func (w *world) signInAsAdministrator(s step) string {
	const verifier = "an-administrators-verifier-of-forty-three-characters"
	challenge := sha256.Sum256([]byte(verifier))
	b := w.openSignedIn(s, admins.PathConfirm+"?"+url.Values{
		"redirect": {"http://127.0.0.1:1/callback"}, "challenge": {base64.RawURLEncoding.EncodeToString(challenge[:])},
		"state": {"a-state-of-sixteen-characters"},
	}.Encode())
	if b == nil {
		return ""
	}
	b.press("approve")
	return w.sendJSON(http.MethodPost, "/v1/login", "", object{"verifier": verifier, "code": b.left.Get("code")}).field("token")
}

// issueForColleague has the administrator sign in, and issue a token for the step's person.
func (w *world) issueForColleague(s step) bool {
	colleague := w.who(s)
	asAdministrator := step{arguments: map[string]string{"who": administrator}}
	issuer := w.who(asAdministrator)
	if issuer.name != administrator || issuer.isUnspecified || issuer.person == colleague.person {
		return false
	}
	if !colleague.hasSignedIn() || colleague.isShutOut() {
		return false
	}
	admin := w.signInAsAdministrator(asAdministrator)
	if admin == "" {
		return true
	}
	r := w.sendJSON(http.MethodPost, "/v1/tokens", admin, object{"agent": "researcher", "user": colleague.id()})
	t := w.newToken(gatewayToken, colleague, claims{}, nil)
	t.value, t.expires = r.field("token"), time.Now().Add(90*day)
	t.issuer = issuer.person
	w.tokens = append(w.tokens, t)
	return true
}
