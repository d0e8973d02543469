//go:build interop

package interop

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"
)

// giteaGroups is a configuration template that is filled in with the public URL, and Gitea's URL, client id and secret.
const giteaGroups = `
apiVersion: sallyport/v1
kind: Cluster
metadata: {name: default}
spec: {publicURL: %q, registration: true}
---
apiVersion: sallyport/v1
kind: IdentityProvider
metadata: {name: corp}
spec: {issuer: %q, clientID: %q, clientSecret: %q, scopes: [profile, email, groups, offline_access], claims: {groups: groups}}
`

// Gitea omits the groups claim of a user who is in no organization.
func TestUserLosesHerLastGroupAtGitea(t *testing.T) {
	t.Parallel()
	provider := startGitea(t)
	gateway := launchNode(t, "start", "--bootstrap", "--advertise", namedGateway)
	gateway.readAdmin(t)
	id, secret := provider.addApplication(t, "Sallyport", namedGateway+"/callback")
	gateway.apply(t, fmt.Sprintf(giteaGroups, namedGateway, provider.url, id, secret))
	alice := &person{idp: "corp", subject: provider.addUser(t, "alice"), login: "alice", browser: newBrowser(t, gateway, namedGateway)}
	provider.administer(t, http.MethodPost, "/orgs", `{"username":"finance"}`)
	var teams []struct{ ID int }
	if err := json.Unmarshal(provider.administer(t, http.MethodGet, "/orgs/finance/teams", ""), &teams); err != nil {
		t.Fatal(err)
	}
	provider.administer(t, http.MethodPut, fmt.Sprintf("/teams/%d/members/alice", teams[0].ID), "")

	at, err := alice.browser.open(t.Context(), namedGateway+"/login?idp=corp")
	if err == nil {
		_, err = alice.agreeAtGitea(t.Context(), at)
	}
	if err != nil {
		t.Fatal(err)
	}
	user := "corp#" + alice.subject
	awaitGroups := func(want string) {
		gateway.await(t, want, func() error {
			if got := gateway.sallyport(t, "describe", "user", user); !strings.Contains(got, want) {
				return fmt.Errorf("the user is %s", got)
			}
			return nil
		})
	}
	awaitGroups("corp#finance")
	provider.administer(t, http.MethodDelete, "/orgs/finance/members/alice", "")
	gateway.sallyport(t, "credential", "refresh", "@corp:user/"+user)
	awaitGroups("left out the claim groups")
}
