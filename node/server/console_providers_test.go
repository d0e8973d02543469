package server

import (
	"fmt"
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/internal/testing/oauthtest"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// previewAndApply submits a form, checks that the preview shows the given text but not the client secret, and confirms the change.
func (o operator) previewAndApply(path string, form url.Values, says string) page {
	o.t.Helper()
	preview := o.post(path, form.Encode())
	o.assertPage(preview, http.StatusOK, says)
	sealed := regexp.MustCompile(`name="previewed" value="([^"]+)"`).FindStringSubmatch(preview.text)
	if sealed == nil || strings.Contains(preview.text, oauthtest.ClientSecret) {
		o.t.Fatalf("want a preview without the secret, got:\n%s", preview.text)
	}
	return o.post(path, "previewed="+sealed[1])
}

func TestConsoleSetsUpSignIn(t *testing.T) {
	t.Parallel()
	f := launch(t)
	p := &people{t: t, nodes: []*fixture{f}, idp: oauthtest.NewProvider(t, publicAddress+"/callback")}
	o := p.operator(f)
	o.post("signin", "token="+f.owner)
	o.assertPage(o.open(o.base+"providers/edit"), http.StatusOK, "There is no redirect URI")

	p.apply("Cluster", "clusters/default", `{"protectedUsers":true}`)
	o.assertPage(o.post("providers/address", "publicURL=gateway"), http.StatusUnprocessableEntity, `value="gateway"`)
	o.assertPage(o.previewAndApply("providers/address", url.Values{"publicURL": {publicAddress}}, "publicURL"), http.StatusOK, "recipe=okta")
	o.assertPage(o.open(o.base+"resources/clusters/edit?name=default"), http.StatusOK, "protectedUsers: true")
	for _, says := range []string{publicAddress + "/callback", `value="oid"`} {
		o.assertPage(o.open(o.base+"providers/edit?recipe=entra"), http.StatusOK, says)
	}

	form := url.Values{"name": {"corp"}, "issuer": {"login"}, "client": {oauthtest.ClientID}, "groups": {"groups"}, "recipe": {"entra"}}
	o.assertPage(o.post("providers/test", form.Encode()), http.StatusUnprocessableEntity, "Issuer: ")
	form.Set("issuer", p.idp.Issuer()+"/")
	o.assertPage(o.post("providers/test", form.Encode()), http.StatusOK, "unknown authority")
	form.Set("ca", string(p.idp.CA()))
	o.assertPage(o.post("providers/edit", form.Encode()), http.StatusUnprocessableEntity, `<a href="#f-secret">Client secret</a>: is missing`)
	form.Set("secret", oauthtest.ClientSecret)
	o.assertPage(o.post("providers/edit", form.Encode()), http.StatusOK, "names a different issuer")
	for path, says := range map[string]string{
		"/.well-known/openid-configuration": "which is probably " + p.idp.Issuer(),
		"/typo":                             "no valid metadata at " + p.idp.Issuer() + "/typo/.well-known/openid-configuration",
	} {
		form.Set("issuer", p.idp.Issuer()+path)
		o.assertPage(o.post("providers/test", form.Encode()), http.StatusOK, says)
	}
	form.Set("issuer", p.idp.Issuer())
	for _, name := range []string{"My+IdP", ".", ".."} {
		o.assertPage(o.post("providers/edit", "name="+name+"&"+form.Encode()), http.StatusUnprocessableEntity, "is not a valid name")
	}
	p.idp.Behave(oauthtest.Behaviour{Metadata: func(m map[string]any) { m["jwks_uri"] = p.idp.Issuer() + "/no-keys" }})
	o.assertPage(o.post("providers/test", form.Encode()), http.StatusOK, "/no-keys")
	p.idp.Behave(oauthtest.Behaviour{Claims: func(claims map[string]any) { claims["groups"] = []string{"<i>staff"} }})
	o.assertPage(o.post("providers/test", form.Encode()), http.StatusOK, "The issuer works")
	withSCIM := o.post("providers/edit", "recipe=keycloak&scim="+provisioningToken+"&"+form.Encode())
	o.assertPage(withSCIM, http.StatusOK, "missingGroups: empty")
	o.assertPage(o.previewAndApply("providers/edit", form, "People sign in at"), http.StatusOK, "Nobody has signed in yet")
	o.assertPage(o.post("providers/edit", form.Encode()), http.StatusPreconditionFailed, "exists already")

	// Editing the identity provider must keep its client secret, and the settings for which the form has no field.
	form.Del("secret")
	form.Del("recipe")
	form.Set("edit", "corp")
	form.Set("scopes", "email")
	form.Set("etag", f.admin(http.MethodGet, "/v1/identityproviders/corp", "").Header.Get("ETag"))
	o.assertPage(o.previewAndApply("providers/edit", form, "missingGroups: empty"), http.StatusOK, "Try a sign-in")
	o.assertPage(o.post("providers/edit", form.Encode()), http.StatusPreconditionFailed, "changed meanwhile")

	for i := range int64(7) {
		subject := fmt.Sprint("early", i)
		f.apply(&raftfsm.PutUser{User: raftfsm.User{ID: "corp#" + subject, IdP: "corp", Subject: subject, LoginTime: i}})
	}
	o.assertPage(o.open("/login?idp=corp&return=/servers"), http.StatusOK, "<h1>Servers")
	shown := o.open(o.base + "providers/show?name=corp")
	o.assertPage(shown, http.StatusOK, "&lt;i&gt;staff")
	order := strings.Join(regexp.MustCompile(`%23\w+`).FindAllString(shown.text, -1), "")
	assertThat(t, "the five latest sign-ins, in order", order == "%23alice%23early6%23early5%23early4%23early3", order)

	issued := f.admin(http.MethodPost, "/v1/admin-tokens", `{"role":"viewer"}`)
	viewer := p.operator(f)
	viewer.post("signin", "token="+regexp.MustCompile(`spa_[\w-]+`).FindString(issued.body))
	viewer.assertPage(viewer.open(o.base+"providers/show?name=corp"), http.StatusOK, "Your role cannot see groups")
	viewer.assertPage(viewer.post("providers/test", form.Encode()), http.StatusForbidden, "needs the role security")
}

func TestConsolePreselectsOAuthClientRegistrationOnlyForTheFirstIdentityProvider(t *testing.T) {
	t.Parallel()
	f := launch(t)
	p := &people{t: t, nodes: []*fixture{f}, idp: oauthtest.NewProvider(t, publicAddress+"/callback")}
	o := p.operator(f)
	o.post("signin", "token="+f.owner)
	p.apply("Cluster", "clusters/default", `{"publicURL":"`+publicAddress+`"}`)
	o.assertPage(o.open(o.base+"providers"), http.StatusOK, `name="registration" checked>`)
	f.apply(&raftfsm.PutIdentityProvider{Provider: raftfsm.IdentityProvider{Name: "corp", Issuer: p.idp.Issuer()}})
	o.assertPage(o.open(o.base+"providers"), http.StatusOK, `name="registration">`)
}

func TestConsoleSetsAndClearsAllowedOrigins(t *testing.T) {
	t.Parallel()
	f := launch(t)
	p := &people{t: t, nodes: []*fixture{f}, idp: oauthtest.NewProvider(t, publicAddress+"/callback")}
	o := p.operator(f)
	o.post("signin", "token="+f.owner)
	o.assertPage(o.post("providers/origins", "allowedOrigins=chat.example"), http.StatusUnprocessableEntity, ">chat.example</textarea>")
	for _, step := range []struct {
		origins string
		want    int
	}{{"https://one.example\r\nhttps://Chat.example/", http.StatusNoContent}, {"", http.StatusForbidden}} {
		saved := o.previewAndApply("providers/origins", url.Values{"allowedOrigins": {step.origins}}, "call the gateway")
		o.assertPage(saved, http.StatusOK, "The origins are saved.")
		resp, body := f.do(f.protocols()["HTTP/2.0"], f.request(http.MethodOptions, "u", "", "Origin", "https://chat.example"))
		if resp.StatusCode != step.want {
			t.Errorf("with the origins %q, the preflight got %d (%s), want %d", step.origins, resp.StatusCode, body, step.want)
		}
	}
}
