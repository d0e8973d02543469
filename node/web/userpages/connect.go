package userpages

import (
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/node/credential"
	"github.com/sallyport-gateway/sallyport/node/identity"
	"github.com/sallyport-gateway/sallyport/node/web/once"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const (
	maxTokenIDBytes = 100
	maxScopeBytes   = 1024
	maxClaimsBytes  = 600
	// maxInvitationBytes allows for the longest name of an agent.
	maxInvitationBytes = 256
)

// link holds the URL parameters of the page on which a user connects an account at an upstream.
type link struct {
	upstream string
	// token is the id of the requesting agent's gateway token or authorization. It is empty if the user opened the page directly.
	token  string
	scopes []string
	claims string // the claims parameter for the authorization request (OpenID Connect Core section 5.5)
	// invitation admits a user whose permit the page cannot see, and names the agent. Access.OpenInvitation reads it.
	invitation string
}

// readLink validates the parameters of a connect page, from its URL or from the hidden fields of its form.
func readLink(upstream string, query url.Values) (link, error) {
	l := link{upstream: upstream, token: query.Get("token"), scopes: strings.Fields(query.Get("scope")), claims: query.Get("claims")}
	l.invitation = query.Get("invitation")
	isRepeated := len(query["token"]) > 1 || len(query["scope"]) > 1 || len(query["claims"]) > 1
	isTooLong := len(l.token) > maxTokenIDBytes || len(query.Get("scope")) > maxScopeBytes || len(l.claims) > maxClaimsBytes ||
		len(l.invitation) > maxInvitationBytes
	bad := isRepeated || isTooLong || l.hasInvalidCharacter()
	if bad {
		return link{}, &Error{Kind: badLink, Err: errLink}
	}
	return l, nil
}

func (l link) hasInvalidCharacter() bool {
	return strings.ContainsFunc(l.token, notInName) || strings.ContainsFunc(l.upstream, notInName) ||
		slices.ContainsFunc(l.scopes, func(s string) bool { return strings.ContainsFunc(s, notInScope) })
}

func notInName(c rune) bool {
	plain := ('a' <= c && c <= 'z') || ('A' <= c && c <= 'Z') || ('0' <= c && c <= '9') || c == '-' || c == '_'
	return !plain
}

// notInScope reports whether RFC 6749 section 3.3 forbids a character in a scope.
func notInScope(c rune) bool { return c <= ' ' || c > '~' || c == '"' || c == '\\' }

// path returns the link as a path with its query.
func (l link) path() string {
	query := url.Values{}
	if l.token != "" {
		query.Set("token", l.token)
	}
	if len(l.scopes) > 0 {
		query.Set("scope", strings.Join(l.scopes, " "))
	}
	if l.claims != "" {
		query.Set("claims", l.claims)
	}
	if l.invitation != "" {
		query.Set("invitation", l.invitation)
	}
	path := PathConnect + "/" + l.upstream
	if len(query) > 0 {
		path += "?" + query.Encode()
	}
	return path
}

// authorizedLink is a request to connect an account that has been checked against the signed-in user.
type authorizedLink struct {
	link
	upstream *raftfsm.Upstream
	agent    string // empty if no agent made the request
}

// authorizeLink verifies that the link's upstream can be connected, and that the requesting agent acts for the signed-in user.
func (c *Handler) authorizeLink(l link, v *viewer) (authorizedLink, error) {
	view := c.store.Read()
	u, ok := view.Upstream(l.upstream)
	invitation := c.invitationOf(v, l)
	if !ok || !c.mayConnect(v, u, invitation) {
		kind := NoUpstream
		if invitation.IsForUser && invitation.IsExpired {
			kind = expiredLink
		}
		return authorizedLink{}, &Error{
			Kind: kind,
			Err: fmt.Errorf("connect server %q: the server does not exist, has no per-user accounts, or no policy permits it to user %q",
				l.upstream, v.user.ID),
		}
	}
	if err := checkLinkInvitation(l, invitation, v); err != nil {
		return authorizedLink{}, err
	}
	name, err := c.checkLinkToken(view, l, v)
	if agent := c.invitingAgent(invitation); agent != nil && invitation.admits() && agent.Name != raftfsm.AgentInteractive {
		name = agent.Name
	}
	return authorizedLink{link: l, upstream: u, agent: name}, err
}

// checkLinkInvitation verifies that an app's link is for the signed-in user. Such a link names no token, so only its invitation says whose
// it is. An invitation that no longer opens, as after a key rotation, could be anybody's.
func checkLinkInvitation(l link, invitation Invitation, v *viewer) error {
	if l.token != "" || l.invitation == "" || invitation.IsForUser {
		return nil
	}
	kind := otherUser
	if invitation == (Invitation{}) {
		kind = expiredLink
	}
	return &Error{Kind: kind, Err: fmt.Errorf("connect server %s: the link's invitation is not valid for user %q", l.upstream, v.user.ID)}
}

// checkLinkToken verifies the token that a link names, if any, and returns the name of its agent or app.
func (c *Handler) checkLinkToken(view raftfsm.View, l link, v *viewer) (name string, err error) {
	if l.token == "" {
		return "", nil
	}
	if a, ok := view.Authorization(l.token); ok {
		if a.User != v.user.ID {
			return "", &Error{
				Kind: otherUser, Err: fmt.Errorf("connect server %s for authorization %s: it does not belong to user %q", l.upstream, l.token,
					v.user.ID),
			}
		}
		return identity.AppName(a), nil
	}
	t, ok := view.GatewayToken(l.token)
	if !ok || view.CheckGatewayToken(t, c.now().UnixMilli()) != nil {
		return "", &Error{
			Kind: deadLink,
			Err:  fmt.Errorf("connect server %s for token %q: the token is not valid", l.upstream, l.token),
		}
	}
	switch {
	case t.User == "":
		return "", &Error{
			Kind: tokenWithoutUser,
			Err:  fmt.Errorf("connect server %s for token %s: the token has no user", l.upstream, l.token),
		}
	case t.User != v.user.ID:
		return "", &Error{
			Kind: otherUser, Err: fmt.Errorf("connect server %s for token %s: the token does not belong to user %q", l.upstream, l.token,
				v.user.ID),
		}
	case len(t.Upstreams) > 0 && !slices.Contains(t.Upstreams, l.upstream):
		return "", &Error{
			Kind: upstreamNotAllowed, Err: fmt.Errorf("connect server %s for token %s: the token is limited to other servers", l.upstream,
				l.token),
		}
	}
	return t.Agent, nil
}

// connectable reports whether each user connects their own account to an upstream.
func connectable(u *raftfsm.Upstream) bool {
	return u.Source().NeedsUserToConnect()
}

// mayConnect reports whether a user may connect an account at an upstream. To others the upstream looks like one that does not exist.
func (c *Handler) mayConnect(v *viewer, u *raftfsm.Upstream, invitation Invitation) bool {
	return connectable(u) && (c.stateOf(v, u).Held || invitation.admits() || c.access.IsUsableByAnyAgent(v.user.ID, u.Name))
}

// connectPage is the template data of consent.html and enter.html.
type connectPage struct {
	Agent, Upstream, Address, Host string
	Issuer                         string
	// Scopes are the upstream's usual scopes. More are the additional ones in the link.
	Scopes, More         []string
	State                string
	Path                 string // the form's action
	Token, Scope, Claims string // hidden fields of the form
	Invitation           string
	FormToken            string
	Back                 wayBack
	Keys                 []keyField // the inputs of enter.html
}

// keyField is the input for one of a user's keys.
type keyField struct{ Name, Label string }

func keyFields(u *raftfsm.Upstream) (fields []keyField) {
	headers := u.UserHeaders()
	if len(headers) == 1 {
		return []keyField{{"value", "Your key or token for " + u.Name}}
	}
	for _, header := range headers {
		fields = append(fields, keyField{"value:" + header, "Your value for " + header})
	}
	return fields
}

// connect shows the consent page for connecting an account.
func (c *Handler) connect(w http.ResponseWriter, r *http.Request) {
	l, err := readLink(r.PathValue("upstream"), r.URL.Query())
	if err != nil {
		c.fail(w, r, err, "")
		return
	}
	v := c.viewerOf(r)
	if v == nil {
		http.Redirect(w, r, PathLogin+"?return="+escape(l.path()), http.StatusSeeOther)
		return
	}
	if c.hasSharedAccount(l.upstream) {
		c.showShare(w, r, v, l.upstream)
		return
	}
	a, err := c.authorizeLink(l, v)
	if err != nil {
		c.failLink(w, r, err, l)
		return
	}
	if a.upstream.EachUser {
		c.show(w, r, http.StatusOK, "enter", "Connect "+l.upstream, connectPage{
			Agent: a.agent, Upstream: l.upstream, Address: a.upstream.Address(), Host: hostOf(a.upstream.URL),
			State: c.stateOf(v, a.upstream).Text, Back: c.wayBackOf(v, l),
			Path: PathConnect + "/" + l.upstream, Token: l.token, Invitation: l.invitation, FormToken: v.FormToken, Keys: keyFields(a.upstream),
		})
		return
	}
	d, err := c.connections.Describe(r.Context(), v.user.ID, l.upstream)
	if err != nil {
		c.recordFailure(v, l.upstream, err)
		c.failLink(w, r, err, l)
		return
	}
	c.show(w, r, http.StatusOK, "consent", "Connect "+l.upstream, connectPage{
		Agent: a.agent, Upstream: l.upstream, Address: a.upstream.Address(), Host: hostOf(a.upstream.URL),
		Issuer: hostOf(d.Issuer), Scopes: d.Scopes,
		More:  slices.DeleteFunc(slices.Clone(l.scopes), func(s string) bool { return slices.Contains(d.Scopes, s) }),
		State: c.stateOf(v, a.upstream).Text, Path: PathConnect + "/" + l.upstream, Back: c.wayBackOf(v, l),
		Token: l.token, Invitation: l.invitation, Scope: strings.Join(l.scopes, " "), Claims: l.claims, FormToken: v.FormToken,
	})
}

// handleConnectForm handles the forms that connect or disconnect an account.
func (c *Handler) handleConnectForm(w http.ResponseWriter, r *http.Request) {
	upstream := r.PathValue("upstream")
	v := c.viewerOf(r)
	if v == nil {
		c.fail(w, r, &Error{Kind: signedOut, Err: errors.New("a form was submitted without a session")}, PathConnect)
		return
	}
	if !c.checkForm(w, r, v) {
		c.fail(w, r, &Error{Kind: badForm, Err: errForm}, PathConnect)
		return
	}
	l, err := readLink(upstream, r.PostForm)
	if err != nil {
		c.fail(w, r, err, PathConnect)
		return
	}
	switch r.PostForm.Get("do") {
	case "connect":
		c.startConnect(w, r, l, v)
	case "share":
		c.startShare(w, r, v, l.upstream)
	case "enter":
		enter := func(r *http.Request) *once.Outcome { return c.enter(w, r, l, v) }
		c.actOnce(w, r, v, l.path(), enter, func(earlier once.Outcome) {
			c.show(w, r, http.StatusOK, "message", alreadySent, message{Text: earlier.Text, Again: l.path(), Back: c.wayBackOf(v, l)})
		})
	case "decline":
		c.decline(w, r, l, v)
	case "disconnect":
		c.disconnect(w, r, l, v)
	default:
		c.fail(w, r, &Error{Kind: badForm, Err: errors.New("the form has no valid action")}, PathConnect)
	}
}

// startConnect sends the signed-in user to the upstream's authorization server after they have consented.
func (c *Handler) startConnect(w http.ResponseWriter, r *http.Request, l link, v *viewer) {
	if c.publicURL() == "" {
		c.failLink(w, r, &Error{Kind: NoPublicURL, Err: errors.New("connect an account: spec.publicURL is not set in the Cluster resource")}, l)
		return
	}
	a, err := c.authorizeLink(l, v)
	if err != nil {
		c.failLink(w, r, err, l)
		return
	}
	address, err := c.connections.Connect(r.Context(), credential.ConnectRequest{
		User: v.user.ID, Upstream: l.upstream, Browser: c.signIn.BindBrowser(w, r), Return: l.path(),
		Question: credential.Question{Scopes: l.scopes, Claims: l.claims},
	})
	if err != nil {
		c.recordFailure(v, l.upstream, err)
		c.failLink(w, r, err, l)
		return
	}
	c.log.Info("a user consented to connect a server", "user", v.user.ID, "upstream", l.upstream, "agent", a.agent, "token", l.token)
	c.redirectExternal(w, r, address, "Next, you will be asked to allow the gateway to use "+l.upstream+" for you.")
}

// enter stores the signed-in user's personal API keys for the upstream.
func (c *Handler) enter(w http.ResponseWriter, r *http.Request, l link, v *viewer) *once.Outcome {
	a, err := c.authorizeLink(l, v)
	if err != nil {
		c.failLink(w, r, err, l)
		return nil
	}
	var values []crypto.Secret
	for _, field := range keyFields(a.upstream) {
		values = append(values, crypto.SecretString(r.PostForm.Get(field.Name)))
	}
	if err := c.connections.Enter(r.Context(), v.user.ID, l.upstream, values...); err != nil {
		c.recordFailure(v, l.upstream, err)
		c.failLink(w, r, err, l)
		return nil
	}
	c.access.Connected(r.Context(), v.user.ID, a.upstream.CredentialFor(v.user.ID))
	c.showConnected(w, r, v, l)
	return &once.Outcome{Text: "The first submission has saved your key for " + l.upstream + ". This one has changed nothing."}
}

func (c *Handler) disconnect(w http.ResponseWriter, r *http.Request, l link, v *viewer) {
	if err := c.access.Disconnect(r.Context(), v.user.ID, l.upstream); err != nil {
		c.fail(w, r, err, PathConnect)
		return
	}
	http.Redirect(w, r, PathConnect, http.StatusSeeOther)
}
