package server

import (
	"net/http"
	"os"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/api/client"
	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/testing/manual"
	"github.com/sallyport-gateway/sallyport/internal/testing/oauthtest"
)

// applyEntraRecipe applies the manual's example configuration for Entra ID, pointed at the fake servers. The arguments are further pairs
// of old and new text to replace in it.
func (x *tenant) applyEntraRecipe(changes ...string) {
	x.t.Helper()
	x.applyRecipe("docs/reference/providers.md", "On-behalf-of at Entra ID", append(changes,
		"https://login.microsoftonline.com/TENANT/v2.0", x.company.Issuer(), "CLIENT-ID", oauthtest.ClientID,
		"https://files.example/mcp", x.files.URL, "spec:\n", "spec:\n  caCert: {valueFrom: {env: CA}}\n")...)
}

func (x *tenant) applyRecipe(page, heading string, replacements ...string) {
	x.t.Helper()
	recipe, err := manual.Recipe(os.DirFS("../.."), page, heading, replacements...)
	if err != nil {
		x.t.Fatal(err)
	}
	documents, err := manifest.ParseYAML("recipe", []byte(recipe))
	if err != nil {
		x.t.Fatal(err)
	}
	env := map[string]string{"CORP_SECRET": "secret", "CA": string(x.company.CA())}
	n := x.nodes[0]
	admin := client.New(n.URL(), crypto.SecretString(n.owner), n.protocols()["HTTP/2.0"])
	for _, d := range documents {
		if err := manifest.Resolve(d.Resource, manifest.Sources{Env: func(name string) (string, bool) { return env[name], true }}); err != nil {
			x.t.Fatal(err)
		}
		if _, err := admin.Put(x.t.Context(), d.Resource, client.PutOptions{}); err != nil {
			x.t.Fatalf("apply %s: %v", d.At, err)
		}
	}
}

func TestDocumentedEntraSetupWorksAfterTheFirstTokensExpire_Long(t *testing.T) {
	t.Parallel()
	n := launch(t)
	x := newTenant(t, onlyModernEra, n)
	x.applyEntraRecipe()
	x.apply("Policy", "policies/no", `{"cedar":"forbid (principal in Group::\"corp#contractors\", action, resource);"}`)
	x.company.setTokenLifetime(3, true)
	x.with(func() { x.lifetime = 2 })
	x.browse().open("/login?idp=corp")
	stored, presented := x.token("corp#alice").Token, x.userToken("bob", nil)
	n.waitFor("three refreshes of the sign-in", func() bool {
		x.assertReaches("files", stored, "alice")
		x.assertReaches("files", presented, "bob")
		signIn, ok := n.cluster.Read().Credential("@corp:user/corp#alice")
		return (ok && signIn.Generation > 3) || t.Failed()
	})
}

func TestEntraSetupWithoutTheAPIScopeIsExplained(t *testing.T) {
	t.Parallel()
	n := launch(t)
	x := newTenant(t, onlyModernEra, n)
	x.applyEntraRecipe(`offline_access, "api://CLIENT-ID/access"]`, "offline_access]")
	x.browse().open("/login?idp=corp")
	token := x.token("corp#alice").Token
	_, body := x.callTool(n, "files", token)
	assertThat(t, "an error without a sign-in link", strings.Contains(body, "invalid_grant") && !strings.Contains(body, "sign in"), body)
	for _, path := range []string{"/v1/upstreams/files", "/v1/health"} {
		n.waitFor("the remedy in "+path, func() bool {
			return strings.Contains(n.admin(http.MethodGet, path, "").body, "api://sallyport/access, to spec.scopes")
		})
	}
	x.applyEntraRecipe()
	x.browse().open("/login?idp=corp")
	x.assertReaches("files", token, "alice")
}

func TestDocumentedOAuthClientAllowlistRefusesOtherClients(t *testing.T) {
	t.Parallel()
	n := launch(t)
	x := newTenant(t, onlyModernEra, n)
	const metadata = `{"client_name": "Chat", "redirect_uris": ["https://chat.example/callback"]}`
	_, typed := x.send(n, http.MethodPost, "/oauth/register", metadata, "Content-Type", "application/json")
	id, _ := typed["client_id"].(string)
	secret, _ := typed["client_secret"].(string)
	x.applyRecipe("docs/reference/clients.md", "Admit only chosen clients", "CLIENT-ID", id)
	x.assertAllowed("notes", x.userToken("bob", map[string]any{"azp": id}))
	x.assertAnswers("notes", x.userToken("bob", nil), http.StatusOK, "is not allowed")
	withoutUser := (&platform{c: x.callers, name: id, token: secret}).ask(n, "", map[string]string{"grant_type": "client_credentials"})
	x.assertAnswers("notes", withoutUser, http.StatusOK, "is not allowed")
}
