package permit

import "github.com/sallyport-gateway/sallyport/raftfsm"

// denyAccess is Deny for a refusal by the policies, after which the caller's user may want to ask for access.
func (d *Authorized) denyAccess(reason, advice string) error {
	if page := d.cataloguePage(); page != "" {
		advice = "the user can see their servers and ask for access at " + page + " or " + advice
	}
	return d.Deny(reason, advice)
}

// cataloguePage returns the URL of the catalogue, with the upstream's name if it is listed. It returns "" unless the caller acts for a
// user who can sign in there.
func (d *Authorized) cataloguePage() string {
	view, user := d.authority.cfg.State.Read(), d.req.Caller.User
	settings, ok := view.Settings()
	if !ok || settings.PublicURL == "" || user == nil || !offersSignIn(view, user.IdP) {
		return ""
	}
	if d.req.Upstream.IsListed() {
		return settings.PublicURL + "/servers?name=" + d.req.Upstream.Name
	}
	return settings.PublicURL + "/servers"
}

func offersSignIn(view raftfsm.View, provider string) bool {
	p, ok := view.IdentityProvider(provider)
	return ok && p.ClientID != ""
}

// isInCatalogue reports whether the caller's user can find the upstream in the catalogue, so that a refusal need not hide it.
func (d *Authorized) isInCatalogue() bool {
	return d.req.Upstream.IsListed() && d.cataloguePage() != ""
}
