package admin

import (
	"net/http"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/lookup"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestClusterSettingsAreStored(t *testing.T) {
	b := newBench(t)
	const path = "/v1/clusters/default"
	b.wants(
		b.put(path, `{"publicURL":"https://gateway.example/","networks":["10.0.0.0/8"]}`), http.StatusCreated,
		`"publicURL":"https://gateway.example"`,
	)
	b.wants(b.put(path, `{"publicURL":"https://gateway.example","networks":["10.0.0.0/8"]}`), http.StatusOK, `"outcome":"unchanged"`)
	b.wants(b.put(path, `{"publicURL":"https://gateway2.example"}`), http.StatusOK, `"outcome":"changed"`)
	b.wants(b.put("/v1/clusters/other", `{}`), http.StatusUnprocessableEntity, "must be named default")
	b.wants(b.put(path, `{"publicURL":"http://gateway.example"}`), http.StatusUnprocessableEntity, `"location":"body.spec.publicURL"`)
	b.wants(b.do(wire.RoleOperator, "PUT", path, document(path, `{}`)), http.StatusForbidden, "security")
	b.wants(b.do(wire.RoleViewer, "GET", "/v1/clusters/other", ""), http.StatusNotFound, "there is no cluster")
	var list wire.List[manifest.Cluster]
	b.read("/v1/clusters", &list)
	if len(list.Items) != 1 || list.Items[0].Spec.PublicURL != "https://gateway2.example" {
		t.Errorf("cluster settings = %+v, want one with publicURL https://gateway2.example", list.Items)
	}
	b.wants(b.do(wire.RoleSecurity, "DELETE", path, ""), http.StatusNoContent, "")
	b.wants(b.do(wire.RoleSecurity, "DELETE", path, ""), http.StatusNotFound, "there is no cluster")
}

const providerSpec = `{"issuer":"https://login.example","clientID":"sallyport","clientSecret":"canary","claims":{"groups":"groups"}}`

func TestIdentityProviderSecretIsEncryptedAndKeptAcrossEdits(t *testing.T) {
	b := newBench(t)
	const path = "/v1/identityproviders/corp"
	spec := func(change ...string) string { return strings.NewReplacer(change...).Replace(providerSpec) }
	b.wants(b.put(path, spec()), http.StatusCreated, `"clientSecret":{"set":true}`)
	stored := func() (string, uint64) {
		t.Helper()
		id := raftfsm.IdentityProviderSecret("corp")
		s, ok := b.store.Read().Secret(id)
		if !ok {
			return "", 0
		}
		text, err := b.keys.Named(raftfsm.KeyringControl).Open(s.Sealed, secretBinding(id, s.Generation))
		if err != nil {
			t.Fatal(err)
		}
		return text.ExposeString(), s.Generation
	}
	keep := []string{`"canary"`, `{"set":true}`}
	b.wants(b.put(path, spec()), http.StatusOK, "unchanged")
	b.wants(b.put(path, spec(keep...)), http.StatusOK, "unchanged")
	b.wants(b.put(path, spec(append(keep, `"groups":"groups"`, `"groups":"roles"`)...)), http.StatusOK, `"outcome":"changed"`)
	if secret, generation := stored(); secret != "canary" || generation != 1 {
		t.Errorf("stored secret = %q in generation %d, want \"canary\" in 1", secret, generation)
	}
	b.wants(b.put(path, spec("canary", "canary2")), http.StatusOK, `"secretChanged":true`)
	if secret, generation := stored(); secret != "canary2" || generation != 2 {
		t.Errorf("replaced secret = %q in generation %d, want \"canary2\" in 2", secret, generation)
	}
	b.wants(
		b.put(path, spec(append(keep, "login.example", "evil.example")...)), http.StatusUnprocessableEntity, "is for another identity provider",
	)
	b.wants(b.put(path, spec(append(keep, `"sallyport"`, `"other"`)...)), http.StatusUnprocessableEntity, "is for another client")

	b.wants(b.put(path, spec(`,"clientSecret":"canary"`, "")), http.StatusOK, `"outcome":"changed"`)
	if secret, _ := stored(); secret != "" {
		t.Error("the secret of a public client is still there")
	}
	b.wants(b.put(path, spec(keep...)), http.StatusUnprocessableEntity, "none is stored")
	b.wants(b.put(path, spec()), http.StatusOK, `"secretChanged":true`)
	for _, path := range []string{"/v1/identityproviders", path, "/v1/audit"} {
		if got := b.do(wire.RoleOwner, "GET", path, ""); strings.Contains(got.body, "canary") {
			t.Errorf("%s shows the secret: %s", path, got.body)
		}
	}
	if strings.Contains(b.log.String(), "canary") {
		t.Error("the secret is in the log")
	}

	b.wants(b.do(wire.RoleOperator, "DELETE", path, ""), http.StatusForbidden, "security")
	b.wants(b.do(wire.RoleSecurity, "DELETE", path, ""), http.StatusNoContent, "")
	if secret, _ := stored(); secret != "" {
		t.Error("the secret of a deleted provider is still there")
	}
}

func TestUpdatingAnIdentityProviderSucceedsDespiteAConcurrentUpdate(t *testing.T) {
	b := newBench(t)
	const path = "/v1/identityproviders/corp"
	b.put(path, providerSpec)
	b.store.before = func() { b.put(path, strings.Replace(providerSpec, "canary", "theirs", 1)) }
	b.wants(b.put(path, strings.Replace(providerSpec, "canary", "mine", 1)), http.StatusOK, `"secretChanged":true`)
	if r, ok := b.store.Read().IdentityProvider("corp"); !ok || r.SecretGeneration != 3 {
		t.Errorf("provider = %+v, want its secret in generation 3", r)
	}
}

func TestIssuingATokenForANewUserAddsThemToTheUserList(t *testing.T) {
	b := newBench(t)
	b.put("/v1/identityproviders/corp", providerSpec)
	b.put("/v1/agents/A", `{}`)
	var none wire.List[wire.User]
	if b.read("/v1/users", &none); len(none.Items) != 0 {
		t.Errorf("users = %+v, want none", none.Items)
	}

	issued := b.issue(`{"agent":"A","user":"corp#al/ice"}`)
	if r, ok := b.store.Read().GatewayToken(issued.ID); !ok || r.User != "corp#al/ice" || issued.User != r.User {
		t.Errorf("issued token = %+v, stored = %+v; want both for corp#al/ice", issued, r)
	}
	b.wants(b.do(wire.RoleViewer, "GET", "/v1/users/corp%23al%2Fice", ""), http.StatusOK, `"subject":"al/ice"`)
	if got := b.do(wire.RoleViewer, "GET", "/v1/users/corp%23al%2Fice", ""); strings.Contains(got.body, "lastLogin") {
		t.Errorf("a user who never signed in has a lastLogin: %s", got.body)
	}
	b.wants(b.do(wire.RoleViewer, "GET", "/v1/users/corp%23bob", ""), http.StatusNotFound, `there is no user \"corp#bob\"`)

	// Bob has already signed in. Issuing a token for him must not overwrite his name, email address or sign-in time.
	b.apply(&raftfsm.PutUser{Time: 1, User: raftfsm.User{
		ID: "corp#bob", IdP: "corp", Subject: "bob", Name: "Bob", Email: "bob@corp.example", LoginTime: 5,
	}})
	b.issue(`{"agent":"A","user":"corp#bob"}`)
	b.issue(`{"agent":"A"}`)
	var list wire.List[wire.User]
	b.read("/v1/users", &list)
	if len(list.Items) != 2 || list.Items[1].Name != "Bob" || list.Items[1].Email != "bob@corp.example" || list.Items[1].LastLogin.IsZero() {
		t.Errorf("users = %+v, want 2, with Bob's name, email and last sign-in", list.Items)
	}
	var tokens wire.List[wire.Token]
	b.read("/v1/tokens?user=corp%23bob", &tokens)
	if len(tokens.Items) != 1 || tokens.Items[0].User != "corp#bob" {
		t.Errorf("the user's tokens = %+v, want one of corp#bob", tokens.Items)
	}
	b.wants(b.do(wire.RoleViewer, "GET", "/v1/tokens", ""), http.StatusOK, `"user":"corp#al/ice"`)
}

func TestTokensForInvalidUsersAreRefused(t *testing.T) {
	b := newBench(t)
	b.put("/v1/identityproviders/corp", providerSpec)
	b.put("/v1/agents/A", `{}`)
	for user, want := range map[string]string{
		"alice":                            "no known user has this id",
		"#alice":                           "write IDENTITY-PROVIDER#SUBJECT",
		"corp#":                            "write IDENTITY-PROVIDER#SUBJECT",
		"corp#a\\u0000b":                   "write IDENTITY-PROVIDER#SUBJECT",
		"corp#" + strings.Repeat("a", 256): "write IDENTITY-PROVIDER#SUBJECT",
		strings.Repeat("a", 321):           "validation failed",
		"other#alice":                      `there is no identity provider \"other\"`,
	} {
		got := b.do(wire.RoleSecurity, "POST", "/v1/tokens", `{"agent":"A","user":"`+user+`"}`)
		if got.StatusCode < 400 || got.StatusCode >= 500 || !strings.Contains(got.body, want) {
			t.Errorf("%s: %d %s, want %q", user, got.StatusCode, got.body, want)
		}
	}
	b.store.before = func() { b.apply(&raftfsm.DeleteIdentityProvider{Name: "corp"}) }
	b.wants(b.do(wire.RoleSecurity, "POST", "/v1/tokens", `{"agent":"A","user":"corp#alice"}`), http.StatusConflict, "was deleted meanwhile")
	for token := range b.store.Read().GatewayTokens() {
		t.Errorf("token %s was issued for an invalid user", token.ID)
	}
}

func TestRedactionRulesAreValidatedAndStored(t *testing.T) {
	b := newBench(t)
	const path = "/v1/redactions/no-pii"
	b.wants(b.put(path, `{"agents":["A"],"upstreams":["crm"],"fields":["$..ssn"],"classes":["email"]}`), http.StatusCreated, `"action":"mask"`)
	b.wants(
		b.put(path, `{"agents":["A"],"upstreams":["crm"],"fields":["$..ssn"],"classes":["email"],"of":"results","action":"mask"}`), http.StatusOK,
		`"outcome":"unchanged"`,
	)
	b.wants(b.do(wire.RoleOperator, "PUT", path, document(path, `{"classes":["email"]}`)), http.StatusForbidden, "security")
	for spec, want := range map[string]string{
		`{}`:                       "hides nothing",
		`{"fields":["$.a","ssn"]}`: `"location":"body.spec.fields.1"`,
		`{"fields":["$"]}`:         "deny the tool with a policy instead",
		`{"classes":["smell"]}`:    "card, email, iban, national-id, phone",
		`{"patterns":[{"name":"x y","expression":"a"}]}`: "is not a valid name",
		`{"patterns":[{"name":"x","expression":"a*"}]}`:  "matches the empty string",
		`{"classes":["email"],"action":"burn"}`:          "action",
		`{"classes":["email"],"groups":["staff"]}`:       "does not name an identity provider",
		`{"classes":["email"],"upstreams":["CRM"]}`:      "is not a valid server name",
	} {
		b.wants(b.put(path, spec), http.StatusUnprocessableEntity, want)
	}

	key := func() string {
		t.Helper()
		r, _ := b.store.Read().Redaction("no-pii")
		if len(r.HashKey) == 0 {
			return ""
		}
		text, err := b.keys.Named(raftfsm.KeyringSession).Open(r.HashKey, crypto.Binding{Kind: raftfsm.HashKeyKind, ID: "no-pii", Generation: 1})
		if err != nil {
			t.Fatal(err)
		}
		return text.ExposeString()
	}
	b.wants(b.put(path, `{"classes":["email"],"action":"hash"}`), http.StatusOK, "changed")
	first := key()
	b.wants(b.put(path, `{"classes":["phone"],"action":"hash"}`), http.StatusOK, "changed")
	if len(first) != 32 || key() != first {
		t.Error("the rule's hash key is not 32 bytes, or changed with the rule")
	}
	b.wants(b.do(wire.RoleSecurity, "DELETE", path, ""), http.StatusNoContent, "")
}

func TestUserWithTheLongestSubjectCanBeRevoked(t *testing.T) {
	b := newBench(t)
	b.apply(&raftfsm.PutIdentityProvider{Provider: raftfsm.IdentityProvider{Name: "corp", Issuer: "https://login.example"}})
	revoke := `{"kind":"user","id":"corp#` + strings.Repeat("s", lookup.MaxSubject) + `"}`
	b.wants(b.do(wire.RoleOperator, "POST", wire.PathRevocations, revoke), http.StatusCreated, "committed")
}

func TestSecretClassIsRefusedUntilTheUpgradeIsFinished(t *testing.T) {
	const path, spec = "/v1/redactions/x", `{"classes":["email","secret"]}`
	held := newBenchAt(t, raftfsm.FeatureSecretClass.Level()-1)
	held.wants(held.put(path, `{"classes":["email"]}`), http.StatusCreated, "email")
	held.wants(held.put(path, spec), http.StatusConflict, "needs the upgrade from 0.6.0")
	b := newBench(t)
	b.wants(b.put(path, spec), http.StatusCreated, "secret")
}
