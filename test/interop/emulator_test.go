//go:build interop

package interop

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/internal/testing/browsertest"
	"github.com/sallyport-gateway/sallyport/internal/testing/manual"
)

// usersOnly is the YAML template of a policy that permits everything to some users. Its arguments are the gateway's public URL and a Cedar
// constraint on the principal, such as `is User`.
const usersOnly = `
---
apiVersion: sallyport/v1
kind: Cluster
metadata: {name: default}
spec: {publicURL: %q}
---
apiVersion: sallyport/v1
kind: Policy
metadata: {name: users}
spec:
  cedar: |
    permit (principal %s, action, resource);
`

// The test applies the manual's configuration for each identity provider, and points it at an emulator of that provider. A user must be
// able to sign in, and stay signed in through several token refreshes.
func TestSignInAtEmulatedIdentityProvidersWorksWithTheDocumentedSettings(t *testing.T) {
	t.Parallel()
	const tenant = "9188040d-6c67-4c5b-b112-36a304b66dad" // This is the id of the Microsoft tenant to which the emulator's users belong.
	for _, c := range []struct {
		service, page, heading, host string
		replacements                 []string
		seed, principal              string
	}{
		{
			"okta", "okta.md", "Okta", "https://ORG.okta.com",
			nil,
			`"users":[{"okta_id":"00uann","login":"ann@corp.example","email":"ann@corp.example"}],` +
				`"groups":[{"okta_id":"00gsupport","name":"support"}],"group_memberships":[{"group_okta_id":"00gsupport","user_okta_id":"00uann"}]`,
			`in Group::"corp#support"`,
		},
		{
			"microsoft", "entra-id.md", "Entra ID", "https://login.microsoftonline.com",
			[]string{"TENANT", tenant},
			`"users":[{"email":"ann@corp.example","name":"Ann"}]`, "is User",
		},
		{
			"google", "google-workspace.md", "Google Workspace", "https://accounts.google.com",
			// The test adds client_secret_post to the manual's configuration. The gateway chooses that method by itself for Google's real host
			// name, but not for the emulator's.
			[]string{"spec:\n", "spec:\n  clientAuth: client_secret_post\n"},
			`"users":[{"email":"ann@corp.example","name":"Ann"}]`, "is User",
		},
	} {
		t.Run(c.service, func(t *testing.T) {
			t.Parallel()
			nodeModules(t, "emulate")
			n, provider := startNode(t, startEcho(t)), startShortTokens(t)
			seed := fmt.Sprintf(`{%s,"oauth_clients":[{"client_id":"gateway","client_secret":"secret","name":"Gateway",`+
				`"redirect_uris":["%s/callback"],"auth_server_id":"org"}]}`, c.seed, n.url)
			provider.startScript(t, nil, func(port string) []string { return []string{"emulator.mjs", c.service, port, provider.URL, seed} })
			recipe, err := manual.Recipe(os.DirFS("../.."), "docs/guides/providers/"+c.page, c.heading,
				append(c.replacements, c.host, provider.URL, "CLIENT-ID", "gateway", "{valueFrom: {env: CORP_SECRET}}", "secret")...)
			if err != nil {
				t.Fatal(err)
			}
			n.apply(t, recipe+fmt.Sprintf(usersOnly, n.url, c.principal))

			signInAtEmulator(t, newBrowser(t, n, n.url), "ann@corp.example")
			listed := n.sallyport(t, "get", "users")
			user := regexp.MustCompile(`corp#\S+`).FindString(listed)
			if !strings.Contains(listed, "ann@corp.example") {
				t.Fatalf("the users are %s, want ann with her address", listed)
			}
			token := strings.TrimSpace(n.sallyport(t, "token", "issue", "--agent", "ConformanceAgent", "--user", user))
			provider.outlast(t, func() {
				// If the provider's configuration reads no claims, the gateway refreshes a sign-in only once an hour, so the test forces the refresh.
				if !strings.Contains(recipe, "claims:") {
					n.sallyport(t, "credential", "refresh", "@corp:user/"+user)
				}
				if _, err := n.ask(t.Context(), modern, "everything", token, "key"); err != nil {
					t.Fatalf("a call for ann failed: %v", err)
				}
			}, "refresh_token")
			var described struct{ Status struct{ LastError any } }
			if err := json.Unmarshal([]byte(n.sallyport(t, "get", "identityprovider", "corp", "-o", "json")), &described); err != nil ||
				described.Status.LastError != nil {
				t.Errorf("the provider's last error is %v (%v), want none", described.Status.LastError, err)
			}
		})
	}
}

// signInAtEmulator signs in to the gateway by choosing the given user on the emulated identity provider's sign-in page.
func signInAtEmulator(t *testing.T, b *browser, email string) {
	t.Helper()
	p, err := b.open(t.Context(), b.node.url+"/login?idp=corp")
	if err != nil {
		t.Fatal(err)
	}
	at := slices.IndexFunc(p.forms, func(f browsertest.Form) bool {
		return f.Hidden.Get("email") == email || f.Hidden.Get("user_ref") == "00uann"
	})
	if at < 0 {
		t.Fatalf("%s is not offered on %s", email, p)
	}
	p, err = b.send(t.Context(), p, p.forms[at], url.Values{})
	if err != nil || p.at.Host != b.public || p.status != http.StatusOK {
		t.Fatalf("the sign-in ends on %s (%v), want a page of the gateway", p, err)
	}
}
