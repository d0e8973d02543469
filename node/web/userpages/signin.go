package userpages

import (
	"context"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/sallyport-gateway/sallyport/internal/task"
	"github.com/sallyport-gateway/sallyport/node/identity/admins"
)

// choice is an identity provider to sign in at.
type choice struct{ Name, Host, Path string }

// login redirects to the identity provider, or shows a choice if there are several.
func (c *Handler) login(w http.ResponseWriter, r *http.Request) {
	if address, ok := c.publicLogin(r); ok {
		http.Redirect(w, r, address, http.StatusSeeOther)
		return
	}
	query := r.URL.Query()
	idp := query.Get("idp")
	returnTo := query.Get("return")
	other := query.Get("as") == "other"
	if idp == "" {
		choices := c.providers(r.Context(), returnTo, other)
		if len(choices) > 1 {
			c.show(w, r, http.StatusOK, "choose", "Sign in", choices)
			return
		}
		if len(choices) == 1 {
			idp = choices[0].Name
		}
	}
	prompt := query.Get("prompt")
	switch {
	case other:
		prompt = "select_account"
	case prompt != "login" && prompt != "consent":
		prompt = ""
	}
	address, err := c.signIn.Begin(w, r, idp, returnTo, prompt, query.Get("claims"))
	if err != nil {
		c.failSignIn(w, r, err, "", returnTo)
		return
	}
	http.Redirect(w, r, address, http.StatusSeeOther)
}

// publicLogin returns the URL of the same sign-in at the public URL, if the browser came under another host name. The sign-in ends there,
// and needs the cookie that it begins with. The parameter "moved" prevents a loop behind a proxy that rewrites Host.
func (c *Handler) publicLogin(r *http.Request) (address string, ok bool) {
	public, err := url.Parse(c.publicURL())
	query, asked := r.URL.Query(), url.URL{Host: r.Host}
	if err != nil || public.Host == "" || strings.EqualFold(public.Hostname(), asked.Hostname()) || query.Has("moved") {
		return "", false
	}
	query.Set("moved", "1")
	return c.publicURL() + PathLogin + "?" + query.Encode(), true
}

// providers lists the identity providers at which users can sign in. It omits issuers of workload tokens.
func (c *Handler) providers(ctx context.Context, returnTo string, other bool) (list []choice) {
	rest := "&return=" + escape(returnTo)
	if other {
		rest += "&as=other"
	}
	all := slices.Collect(c.store.Read().IdentityProviders())
	offered := make([]bool, len(all))
	var asking task.WaitGroup
	for i, p := range all {
		asking.Go(func() { offered[i] = len(all) == 1 || c.signIn.OffersSignIn(ctx, p) })
	}
	asking.Wait()
	for i, p := range all {
		if !offered[i] {
			continue
		}
		list = append(list, choice{Name: p.Name, Host: hostOf(p.Issuer), Path: PathLogin + "?idp=" + escape(p.Name) + rest})
	}
	return list
}

// signedOut shows the sign-out form, or a sign-in link if the browser is not signed in.
func (c *Handler) signedOut(w http.ResponseWriter, r *http.Request) {
	if v := c.viewerOf(r); v != nil {
		c.show(w, r, http.StatusOK, "signout", "Sign out", v)
		return
	}
	if _, err := r.Cookie(admins.ConsoleCookie); err == nil { // the console's token can outlive the session that it came from
		const text = "Your session here has ended, but this browser may still be signed in to the console. Open /console/ and sign out there."
		c.show(w, r, http.StatusOK, "message", "Sign out of the console", message{Text: text})
		return
	}
	c.show(w, r, http.StatusOK, "message", "You are signed out", message{Text: "This browser is not signed in.", Other: PathLogin})
}

// logout ends the browser's sessions in the admin console and at the gateway, and then at the identity provider.
func (c *Handler) logout(w http.ResponseWriter, r *http.Request) {
	v := c.viewerOf(r)
	if v == nil {
		http.Redirect(w, r, PathLogout, http.StatusSeeOther)
		return
	}
	if !c.checkForm(w, r, v) {
		c.fail(w, r, &Error{Kind: badForm, Err: errForm}, PathLogout)
		return
	}
	// Sign out of the admin console first: if that fails, the user needs the gateway's session to submit the form again.
	if err := c.access.SignOutConsole(r, v.session); err != nil {
		c.fail(w, r, err, PathLogout)
		return
	}
	elsewhere, cookie, err := c.signIn.End(r.Context(), v.session)
	if err != nil {
		c.fail(w, r, err, PathLogout)
		return
	}
	http.SetCookie(w, cookie)
	http.SetCookie(w, &http.Cookie{Name: admins.ConsoleCookie, MaxAge: -1, Path: "/", Secure: true, HttpOnly: true})
	if elsewhere == "" {
		http.Redirect(w, r, PathLogout, http.StatusSeeOther)
		return
	}
	c.redirectExternal(w, r, elsewhere, "You are signed out here. Your identity provider signs you out too.")
}

// callback handles the redirects from identity providers and from the authorization servers of upstreams.
func (c *Handler) callback(w http.ResponseWriter, r *http.Request) {
	if c.signIn.Expects(r) {
		c.finishLogin(w, r)
		return
	}
	flow, answer, err := c.signIn.TakeConnectFlow(r.Context(), r)
	if err != nil {
		var back wayBack
		if flow != nil {
			back = c.wayBackOf(c.viewerOf(r), linkOfFlow(flow))
		}
		c.showFailure(w, r, err, "", back)
		return
	}
	c.finishConnect(w, r, flow, answer)
}

// OffersSignIn reports whether the cluster has a public URL and an identity provider with a client id.
func (c *Handler) OffersSignIn() bool {
	for p := range c.store.Read().IdentityProviders() {
		if p.ClientID != "" {
			return c.publicURL() != ""
		}
	}
	return false
}
