package oauthtest

import (
	"cmp"
	"crypto/rand"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
)

// grant is an authorization request that a user agreed to.
type grant struct {
	url.Values
	subject string // empty: alice
}

// ServeAuthorize is the authorization endpoint. It is exported so that a test can wrap it.
func (p *Provider) ServeAuthorize(w http.ResponseWriter, r *http.Request) {
	p.Lock()
	defer p.Unlock()
	q := r.URL.Query()
	p.Asked = append(p.Asked, q)
	c, err := p.client(q.Get("client_id"))
	isCodeRequest := err == nil && c.RedirectURI == q.Get("redirect_uri") && q.Get("response_type") == "code" && q.Get("state") != ""
	hasPKCE := q.Get("code_challenge") != "" && q.Get("code_challenge_method") == "S256"
	isOpenIDRequest := q.Get("nonce") != "" && slices.Contains(strings.Fields(q.Get("scope")), "openid")
	if !isCodeRequest || !hasPKCE || (p.openID && !isOpenIDRequest) {
		http.Error(w, fmt.Sprintf("invalid authorization request %s: %v", r.URL.RawQuery, err), http.StatusBadRequest)
		return
	}
	answer := url.Values{"state": q["state"]}
	if !p.Silent {
		answer.Set("iss", p.issuer)
	}
	switch {
	case p.Resource != "" && q.Get("resource") != p.Resource:
		answer.Set("error", "invalid_target")
	case p.Declines:
		answer.Set("error", "access_denied")
	default:
		code := "code-" + rand.Text()
		p.codes[code] = grant{q, cmp.Or(r.Header.Get(SubjectHeader), p.behaviour.Subject)}
		answer.Set("code", code)
	}
	if change := p.behaviour.Answer; change != nil {
		change(answer)
	}
	http.Redirect(w, r, c.RedirectURI+"?"+answer.Encode(), http.StatusFound)
}

// Prompts returns the prompt parameters of all authorization requests so far.
func (p *Provider) Prompts() (all []string) {
	p.Lock()
	defer p.Unlock()
	for _, q := range p.Asked {
		all = append(all, q.Get("prompt"))
	}
	return all
}

func (p *Provider) logout(w http.ResponseWriter, r *http.Request) {
	to := r.FormValue("post_logout_redirect_uri")
	p.Lock()
	defer p.Unlock()
	if see := p.behaviour.Logout; see != nil {
		see(r.Form)
	}
	http.Redirect(w, r, to, http.StatusFound)
}
