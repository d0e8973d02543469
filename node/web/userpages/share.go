package userpages

import (
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/sallyport-gateway/sallyport/node/credential"
	"github.com/sallyport-gateway/sallyport/node/identity/admins"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// These pages let an administrator connect the account that all callers of an upstream share. They have the address of the page for a
// user's own account, but ignore its parameters: no token or invitation admits anybody, and no link adds scopes.

// sharePage is the template data of share.html and shared.html.
type sharePage struct {
	Upstream, Address, Host, Issuer string
	Scopes                          []string
	// Account is the connected account, or nil.
	Account *raftfsm.Credential
	// OwnAccounts names the upstreams at which the administrator has a personal account from the same authorization server.
	OwnAccounts     []string
	Path, FormToken string
	ConsolePage     string
}

func (c *Handler) hasSharedAccount(name string) bool {
	u, ok := c.store.Read().Upstream(name)
	return ok && u.SharedAccount
}

// admitToShare reports whether the viewer may connect an upstream's shared account. If not, it has written the response. The session must
// have been recent at the time began, so that the minutes spent at the authorization server do not count.
func (c *Handler) admitToShare(w http.ResponseWriter, r *http.Request, v *viewer, name string, began time.Time) bool {
	view, l := c.store.Read(), link{upstream: name}
	if _, err := admins.SignInRole(view, v.user.ID, c.now()); err != nil { // to others the upstream looks like one that does not exist
		c.failLink(w, r, &Error{Kind: NoUpstream, Err: fmt.Errorf("connect the shared account of %s: %w", name, err)}, l)
		return false
	}
	if err := c.mayShareAccount(view, v.user.ID, name, c.now()); err != nil {
		c.show(w, r, http.StatusForbidden, "message", "You may not connect this account", message{
			Text: "All callers share this account, and " + err.Error() + ".", Other: PathLogin + "?as=other&return=" + escape(l.path()),
		})
		return false
	}
	switch {
	case admins.IsRecentSession(view, v.session, began):
		return true
	case r.Method == http.MethodGet && r.URL.Path == l.path():
		http.Redirect(w, r, PathLogin+"?return="+escape(l.path()), http.StatusSeeOther)
	default:
		c.failLink(w, r, &Error{Kind: Expired, Err: errors.New("connect a shared account: the session is not recent")}, l)
	}
	return false
}

// showShare shows the consent page for a shared account.
func (c *Handler) showShare(w http.ResponseWriter, r *http.Request, v *viewer, name string) {
	if !c.admitToShare(w, r, v, name, c.now()) {
		return
	}
	l := link{upstream: name}
	d, err := c.connections.Describe(r.Context(), v.user.ID, name)
	if err != nil {
		c.failLink(w, r, err, l)
		return
	}
	page := sharePage{
		Upstream: name, Address: d.Upstream.Address(), Host: hostOf(d.Upstream.URL), Issuer: hostOf(d.Issuer), Scopes: d.Scopes,
		Path: l.path(), FormToken: v.FormToken,
	}
	if d.Credential != nil && len(d.Credential.Sealed) > 0 {
		page.Account = d.Credential
	}
	for own := range c.store.Read().CredentialsOf(raftfsm.UserSubject(v.user.ID)) {
		isConnected := own.IsAccount() && len(own.Sealed) > 0
		if isConnected && own.Issuer != "" && (own.Issuer == d.Issuer || own.Issuer == d.Upstream.ConfiguredServer()) {
			page.OwnAccounts = append(page.OwnAccounts, own.Upstream)
		}
	}
	c.show(w, r, http.StatusOK, "share", "Connect "+name+" for all callers", page)
}

// startShare sends the administrator to the upstream's authorization server.
func (c *Handler) startShare(w http.ResponseWriter, r *http.Request, v *viewer, name string) {
	if !c.admitToShare(w, r, v, name, c.now()) {
		return
	}
	l := link{upstream: name}
	address, err := c.connections.Connect(r.Context(), credential.ConnectRequest{
		User: v.user.ID, Upstream: name, Shared: true, Browser: c.signIn.BindBrowser(w, r), Return: l.path(),
	})
	if err != nil {
		c.failLink(w, r, err, l)
		return
	}
	c.log.Info("an administrator consented to connect a shared account", "user", v.user.ID, "upstream", name)
	c.redirectExternal(w, r, address, "Next, sign in with the account that all callers of "+name+" are to use.")
}

// showShared names the account that has been connected, because the browser may have been signed in to another than was meant.
func (c *Handler) showShared(w http.ResponseWriter, r *http.Request, name string) {
	page := sharePage{Upstream: name, Path: link{upstream: name}.path()}
	page.Account, _ = c.store.Read().SharedAccount(name)
	if c.adminHome != "" {
		page.ConsolePage = c.adminHome + "upstreams/show?name=" + escape(name)
	}
	c.show(w, r, http.StatusOK, "shared", name+" is connected for all callers", page)
}

// showAccountKept explains credential.ErrAccountKept.
func (c *Handler) showAccountKept(w http.ResponseWriter, r *http.Request, name string) {
	c.show(w, r, http.StatusConflict, "message", name+" keeps its previous account", message{
		Text: "The server sent no refresh token, so this connection would soon have expired. All callers still use the previous one. " +
			"To change the account or its permissions, have an operator revoke the credential " +
			raftfsm.CredentialID(name, raftfsm.SubjectAccount) + " and connect it again.",
	})
}
