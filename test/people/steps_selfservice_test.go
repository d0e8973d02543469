package people

import (
	"fmt"
	"net/url"
	"regexp"
	"time"
)

var gatewayTokenPattern = regexp.MustCompile(`spt_[\w-]+`)

func (w *world) scriptsAgent() object {
	return document("Agent", "scripts", object{"selfService": w.selfService.String()})
}

func (w *world) editSelfService(s step) bool {
	w.selfService = must(time.ParseDuration(s.arguments["life"]))
	w.admin("changes", object{"documents": []object{w.scriptsAgent()}}).expect(true)
	return true
}

func (w *world) createToken(s step) bool {
	b := w.openSignedIn(s, "/connect")
	if b == nil {
		return true
	}
	b.open("/tokens")
	if !b.page.expect(w.selfService > 0) {
		return true
	}
	b.submit("create", url.Values{"name": {fmt.Sprint("script ", len(w.tokens))}, "lifetime": {w.selfService.String()}})
	b.page.expect(true)
	t := w.newToken(ownToken, w.who(s), claims{}, nil)
	t.value, t.expires = gatewayTokenPattern.FindString(b.page.Body.String()), t.issued.Add(w.selfService)
	w.tokens = append(w.tokens, t)
	return true
}

// tradeOwnToken gets an access token through the client credentials grant. The client secret is a token that the user
// has created for themselves.
func (w *world) tradeOwnToken(s step) bool {
	source := w.latest(s, ownToken)
	if source == nil || source.isExpiring() {
		return false
	}
	t := w.newToken(tradedToken, source.user, claims{}, source)
	t.origin = ownToken
	w.requestToken(t, w.caller(source) != nil, url.Values{
		"grant_type": {"client_credentials"}, "client_id": {"scripts"}, "client_secret": {source.value}, "resource": {publicURL},
	})
	return true
}
