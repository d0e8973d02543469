package server

import (
	"fmt"
	"net/http"
	"net/url"
	"testing"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/internal/testing/oauthtest"
)

// editedAccount is a test node at which the user alice has connected her account at the upstream "crm". Tests edit the configuration, and
// check what happens to that account.
type editedAccount struct {
	*people
	node   *fixture
	alice  issued
	family *oauthtest.Family
}

func newEditedAccount(t *testing.T) *editedAccount {
	t.Helper()
	e := &editedAccount{node: launch(t)}
	e.people = newPeople(t, onlyModernEra, e.node)
	e.alice = e.token("corp#alice")
	e.reconnectAlice(newBrowser(t, e.idp, e.node))
	e.family = e.familyOf(t, e.credential("corp#alice"))
	return e
}

// change applies one resource through /v1/changes. The first argument is empty, or extra JSON members of the
// request with a trailing comma.
func (e *editedAccount) change(members, document string) {
	e.t.Helper()
	e.waitForWrite(e.node.admin(http.MethodPost, "/v1/changes", `{`+members+`"documents":[`+document+`]}`))
}

func (e *editedAccount) applyProvider(idp *oauthtest.Provider, issuer string) {
	e.t.Helper()
	e.apply("IdentityProvider", "identityproviders/corp", fmt.Sprintf(`{"issuer":%q,"clientID":%q,"clientSecret":%q,"caCert":%q}`,
		issuer, oauthtest.ClientID, oauthtest.ClientSecret, idp.CA()))
}

// assertAccountWorks checks that the account that alice first connected serves calls and can be refreshed.
func (e *editedAccount) assertAccountWorks() {
	e.t.Helper()
	e.assertServed(e.alice.Token)
	refresh := "/v1/credentials/" + url.PathEscape("crm:user/corp#alice") + "/refresh"
	e.node.assertAdmin(e.node.admin(http.MethodPost, refresh, ""), http.StatusOK, `"outcome":"renewed"`)
	e.assertServed(e.alice.Token)
	assertThat(e.t, "the first connection to be in use", e.familyOf(e.t, e.credential("corp#alice")) == e.family)
	e.at.assertNoTokenReused()
}

// resourceEdit is one change to a resource, with the outcome that every admin route must report.
type resourceEdit struct {
	why    string
	role   string
	kind   manifest.Kind
	name   string
	spec   string // the resource's new JSON spec, or empty to delete the resource
	status int    // the expected HTTP status of a refusal, or 0 for success
	says   string // text expected in the response: in its error, its warnings or its list of what the change destroys
}

func (e resourceEdit) document() string {
	return fmt.Sprintf(`{"apiVersion":"sallyport/v1","kind":%q,"metadata":{"name":%q},"spec":%s}`, e.kind, e.name, e.spec)
}
