package server

import (
	"net/http"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/internal/testing/oauthtest"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestUsersPagesAgreeAfterARenewalWithoutAClearAnswer(t *testing.T) {
	t.Parallel()
	f := launch(t)
	p := newPeople(t, onlyModernEra, f)
	alice := p.token("corp#alice")
	b := newBrowser(t, p.idp, f)
	p.connectFromLink(b, alice)

	p.at.Put(oauthtest.Token, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusServiceUnavailable) }))
	p.call(f, alice.Token, "unauthorized") // the gateway renews the token after a 401
	f.waitFor("the uncertain renewal", func() bool { return p.credential("corp#alice").State == raftfsm.CredentialUncertain })
	p.assertServed(alice.Token)

	f.waitFor("the reason", func() bool { return strings.Contains(b.open("/calls").text, "gave no clear answer to a renewal") })
	for _, path := range []string{"/connect", "/servers"} {
		b.assertPage(b.open(path), http.StatusOK, "Connected until")
		b.assertPage(b.open(path), http.StatusOK, "Reconnect")
	}
}
