package adminconsole

import (
	"fmt"
	"net/http"
	"strings"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
)

// editedProvider returns what the form starts from: the stored provider that "edit" names, or else a new one that follows "recipe".
func (q *request) editedProvider() (_ *manifest.IdentityProvider, etag string, _ error) {
	if q.Value("edit") == "" {
		spec := findRecipe(q.Value("recipe")).Spec
		return &manifest.IdentityProvider{Envelope: envelope(manifest.KindIdentityProvider, q.Value("name")), Spec: spec}, "", nil
	}
	draft, err := q.openDraft(manifest.KindIdentityProvider, q.Value("edit"))
	if err != nil {
		return nil, "", err
	}
	return draft.Resource.(*manifest.IdentityProvider), draft.ETag, nil
}

func providerFormPage(q *request) error { return q.showProviderForm(nil) }

func (q *request) showProviderForm(tested *wire.IssuerDiscovery) error {
	settings, _, err := q.clusterSettings()
	if err != nil {
		return err
	}
	p, etag, err := q.editedProvider()
	if err != nil {
		return err
	}
	s, recipe := &p.Spec, findRecipe(q.Value("recipe"))
	if q.r.Method == http.MethodGet {
		for name, value := range map[string]string{
			"etag": etag, "issuer": s.Issuer, "client": s.ClientID, "scopes": strings.Join(s.Scopes, " "),
			"groups": s.Claims.Groups, "user": s.Claims.User, "ca": s.CACert.String(),
		} {
			q.r.Form.Set(name, value)
		}
		q.setChecked("public", etag != "" && !s.ClientSecret.Given())
	}
	title := "Set up sign-in: " + recipe.Title
	if etag != "" {
		title = "Change identity provider " + p.Metadata.Name
	}
	q.Here = link("providers/edit", "edit", q.Value("edit"), "recipe", q.Value("recipe"))
	return q.render("provider_form", title, data{"Recipe": recipe, "Spec": s, "Address": settings.Spec.PublicURL, "Tested": tested})
}

func (q *request) enteredIssuer() wire.IssuerRequest {
	return wire.IssuerRequest{Issuer: q.Value("issuer"), CACert: strings.ReplaceAll(q.Value("ca"), "\r\n", "\n")}
}

func testIssuer(q *request) error {
	tested, err := q.api.DiscoverIssuer(q.ctx, q.enteredIssuer())
	if err != nil { // the script shows only the test's own part of the page
		q.status, tested.Problem = statusOf(err), err.Error()
	}
	if problems := problemsOf(err); len(problems) > 0 {
		label, _ := labelAt(manifest.KindIdentityProvider, problems[0].at)
		tested.Problem = strings.TrimPrefix(label+": "+problems[0].message, ": ")
	}
	return q.showProviderForm(&tested)
}

// saveProvider writes the form's fields, and keeps all others.
func saveProvider(q *request) error {
	p, _, err := q.editedProvider()
	if err != nil {
		return err
	}
	if p.Metadata.Name == "" {
		return invalidField("name", "enter a name for the provider, such as corp.")
	}
	s, entered := &p.Spec, q.enteredIssuer()
	s.Issuer = entered.Issuer
	s.ClientID = q.Value("client")
	s.Scopes = q.words("scopes")
	s.Claims.Groups = q.Value("groups")
	s.Claims.User = q.Value("user")
	if entered.CACert != strings.TrimSpace(s.CACert.String()) {
		s.CACert = manifest.NewText(entered.CACert)
	}
	if q.Value("scim") != "" {
		s.Provisioning.Token = q.secret("scim")
	}
	// An empty field keeps the stored secret, so that alone must not make a public client.
	switch {
	case q.Value("secret") != "":
		s.ClientSecret = q.secret("secret")
	case q.Value("public") != "":
		s.ClientSecret = manifest.Secret{}
	case !s.ClientSecret.Given() && !s.PrivateKey.Given():
		return invalidField("secret", "is missing. If the provider has issued none, say so under More options.")
	}
	summary := fmt.Sprintf("People sign in at %s, and their ids begin with %s#.", s.Issuer, p.Metadata.Name)
	q.kind = manifest.KindIdentityProvider
	hasFailed := false
	if q.previewed == nil && s.JWKS.IsZero() {
		tested, err := q.api.DiscoverIssuer(q.ctx, entered)
		if err != nil {
			return err
		}
		hasFailed = tested.Problem != ""
		if hasFailed {
			q.Problem = fmt.Sprintf("The issuer failed its test, so nobody could sign in now: %s.", tested.Problem)
		}
	}
	return q.propose(proposal{
		Resource: p, ETag: q.Value("etag"), Title: "Save identity provider " + p.Metadata.Name, Summary: summary,
		Next: link("providers/show", "name", p.Metadata.Name), HasFailedTest: hasFailed,
	})
}
