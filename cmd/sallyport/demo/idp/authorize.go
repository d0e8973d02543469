package idp

import (
	"context"
	_ "embed"
	"html/template"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	httphelper "github.com/zitadel/oidc/v3/pkg/http"
	"github.com/zitadel/oidc/v3/pkg/oidc"
	"github.com/zitadel/oidc/v3/pkg/op"
)

// withIssuer adds the iss parameter (RFC 9207) to the library's error redirects.
type withIssuer struct {
	httphelper.Encoder
	issuer string
}

// Encode implements httphelper.Encoder.
func (e withIssuer) Encode(src any, dst map[string][]string) error {
	dst["iss"] = []string{e.issuer}
	return e.Encoder.Encode(src, dst)
}

// VerifyAuthRequest finds the client of an authorization request.
func (p *Provider) VerifyAuthRequest(_ context.Context, r *op.Request[oidc.AuthRequest]) (*op.ClientRequest[oidc.AuthRequest], error) {
	c, ok := p.client(r.Data.ClientID)
	if !ok {
		return nil, oidc.ErrInvalidClient().WithDescription("unknown client")
	}
	return &op.ClientRequest[oidc.AuthRequest]{Request: r, Client: c}, nil
}

// Authorize validates an authorization request and redirects to the page for choosing a user. The library has already checked the client
// and its redirect URI.
func (p *Provider) Authorize(_ context.Context, r *op.ClientRequest[oidc.AuthRequest]) (*op.Redirect, error) {
	asked := r.Data
	signIn := slices.Contains(asked.Scopes, oidc.ScopeOpenID)
	resources := slices.DeleteFunc(slices.Clone(r.Form["resource"]), isEmpty)
	switch {
	case asked.CodeChallenge == "" || asked.CodeChallengeMethod != oidc.CodeChallengeMethodS256:
		return nil, oidc.ErrInvalidRequest().WithDescription("PKCE with S256 is required")
	case signIn && asked.Nonce == "":
		return nil, oidc.ErrInvalidRequest().WithDescription("a nonce is required")
	case asked.RequestParam != "":
		return nil, oidc.ErrRequestNotSupported()
	case slices.Contains(asked.Prompt, oidc.PromptNone):
		return nil, oidc.ErrLoginRequired().WithDescription("this provider keeps no sessions")
	case len(asked.Scopes) == 0:
		return nil, oidc.ErrInvalidScope().WithDescription("no scope is allowed for this client")
	case len(resources) > 1 || (len(resources) == 1 && !p.isResource(resources[0])):
		return nil, oidc.ErrInvalidTarget().WithDescription("name at most one registered resource")
	}
	wanted := grant{asked: asked, resource: p.issuer}
	if len(resources) > 0 {
		wanted.resource = resources[0]
	}
	id, ok := p.grants.addPending(wanted, time.Now())
	if !ok {
		return nil, oidc.ErrServerError().WithDescription("too many authorization requests are pending")
	}
	return op.NewRedirect(p.issuer + choosePath + "?" + url.Values{"request": {id}}.Encode()), nil
}

//go:embed choose.html
var chooseText string

var chooseTemplate = template.Must(template.New("choose").Parse(chooseText))

// page serves the combined sign-in and consent page.
func (p *Provider) page(w http.ResponseWriter, r *http.Request) {
	id := r.URL.Query().Get("request")
	waiting, ok := p.grants.pending(id, time.Now())
	c, known := p.client(waiting.clientID())
	if !ok || !known {
		http.Error(w, "this sign-in has expired: start again", http.StatusGone)
		return
	}
	h := w.Header()
	h.Set("Content-Type", "text/html; charset=utf-8")
	h.Set("Cache-Control", "no-store")
	h.Set("Referrer-Policy", "no-referrer")
	// The policy omits form-action, which would also block the redirect that follows the form.
	h.Set("Content-Security-Policy", "default-src 'none'; frame-ancestors 'none'; base-uri 'none'")
	content := struct {
		Client, Scopes, Resource, Request string
		People, OtherPeople               []Person
	}{Client: c.name, Request: id, People: p.config.People, OtherPeople: p.config.OtherPeople}
	if waiting.resource != p.issuer {
		content.Scopes, content.Resource = strings.Join(waiting.asked.Scopes, ", "), waiting.resource
	}
	_ = chooseTemplate.Execute(w, content) // fails only if the browser has disconnected
}

// choose handles the consent form. It redirects to the client with a code for the chosen user, or with access_denied.
func (p *Provider) choose(w http.ResponseWriter, r *http.Request) {
	if err := r.ParseForm(); err != nil {
		http.Error(w, "the form cannot be read", http.StatusBadRequest)
		return
	}
	chosen, code, ok := p.grants.choose(r.PostForm.Get("request"), p.person(r.PostForm.Get("person")), time.Now())
	if !ok {
		http.Error(w, "this sign-in has expired: start again", http.StatusGone)
		return
	}
	back, err := url.Parse(chosen.asked.RedirectURI)
	if err != nil {
		http.Error(w, "the client's redirect URI is invalid", http.StatusBadRequest)
		return
	}
	answer := back.Query()
	answer.Set("iss", p.issuer)
	if chosen.asked.State != "" {
		answer.Set("state", chosen.asked.State)
	}
	if code != "" {
		answer.Set("code", code)
	} else {
		answer.Set("error", string(oidc.AccessDenied))
	}
	back.RawQuery = answer.Encode()
	w.Header().Set("Cache-Control", "no-store")
	http.Redirect(w, r, back.String(), http.StatusSeeOther)
}

func (p *Provider) person(subject string) *Person {
	people := slices.Concat(p.config.People, p.config.OtherPeople)
	i := slices.IndexFunc(people, func(p Person) bool { return p.Subject == subject })
	if i < 0 {
		return nil
	}
	return &people[i]
}

func (g grant) clientID() string {
	if g.asked == nil {
		return ""
	}
	return g.asked.ClientID
}
