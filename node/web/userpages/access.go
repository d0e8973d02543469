package userpages

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/sallyport-gateway/sallyport/node/audit"
	"github.com/sallyport-gateway/sallyport/node/identity"
	"github.com/sallyport-gateway/sallyport/node/identity/authserver"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// Access inspects and revokes the access that agents and apps have on behalf of a user.
type Access interface {
	// LastUses returns the latest audit record of each of the user's tokens and authorizations, by id, with the status of its outcome.
	LastUses(ctx context.Context, user string) map[string]audit.Record
	// End revokes one token or authorization on every node. EndAll revokes all of the user's access.
	End(ctx context.Context, user, token string) error
	EndAll(ctx context.Context, user string) error
	// IssueToken audits and commits a token that a user creates for themselves.
	IssueToken(context.Context, *raftfsm.PutGatewayToken) error
	// SignOutConsole revokes the admin console's tokens that belong to the request's browser or came from its session.
	SignOutConsole(r *http.Request, session *raftfsm.Session) error
	// Disconnect revokes the user's credential for an upstream. Connected records that the user has connected one.
	Disconnect(ctx context.Context, user, upstream string) error
	Connected(ctx context.Context, user, credential string)
	// ConnectFailed records that the user has declined to connect an account, or that the attempt has failed.
	ConnectFailed(user, upstream, reason string)
	// Usable returns a function that reports whether the policies could allow an agent to use an upstream for the user.
	Usable(user, agent string) func(upstream string) bool
	// OwnAgent returns a function that names the first of the user's own agents for which an upstream is Usable, or returns "".
	OwnAgent(user string) func(upstream string) string
	// UsableTools returns a function that reports whether the policies could allow the user's own apps or tokens to call a tool.
	UsableTools(user string) func(upstream, tool string) bool
	// IsUsableByAnyAgent reports whether they could allow an app or some agent to use an upstream for the user.
	IsUsableByAnyAgent(user, upstream string) bool
	// OpenInvitation reads the invitation in a connect link for an upstream. user is empty if the browser is not signed in.
	OpenInvitation(user, upstream, text string) Invitation
}

// Invitation is the gateway's proof that an agent may use an upstream for a user. It is the zero value if the gateway did not make it.
type Invitation struct {
	// Agent is empty in the invitations of earlier versions.
	Agent string
	// IsForUser reports whether it was made for the signed-in user.
	IsForUser bool
	IsExpired bool
}

func (i Invitation) admits() bool { return i.IsForUser && !i.IsExpired }

// actor is an agent or an app that acts for the signed-in user.
type actor struct {
	// ID names the token or authorization that the user can revoke. ID and Since are empty for an actor that only the audit log knows.
	ID, Since    string
	Name, Detail string
	FormToken    string
	// Last is nil if the actor has no recent activity.
	Last *activity
	// IsShared is set for a sign-in of `sallyport connect`, which keeps one for all the clients that run it.
	IsShared bool
	// Expires is empty, except for a gateway token.
	Expires string
	// Pause explains why a token is refused for now.
	Pause string
}

// actors lists the agents with a gateway token for the signed-in user, the apps that this user has authorized, and the other agents that
// have recently acted for the user.
func (c *Handler) actors(ctx context.Context, v *viewer) []actor {
	view := c.store.Read()
	var list []actor
	for t := range view.GatewayTokensFor(v.user.ID) {
		if now := c.now().UnixMilli(); view.IsGatewayTokenLive(t, now) {
			list = append(list, actorOfToken(view, t, now))
		}
	}
	for a := range view.AuthorizationsOf(v.user.ID) {
		if c.now().UnixMilli() < a.ExpireTime {
			list = append(list, actor{
				ID: a.ID, Name: identity.AppName(a), Detail: "An app that you allowed", Since: formatTime(a.CreateTime),
				IsShared: authserver.IsConnector(view, a),
			})
		}
	}
	uses := c.access.LastUses(ctx, v.user.ID)
	for i := range list {
		list[i].FormToken = v.FormToken
		if use, ok := uses[list[i].ID]; ok {
			list[i].Last = newActivity(use)
		}
	}
	list = append(list, recentActors(view, v.user.ID, uses)...)
	slices.SortStableFunc(list, func(a, b actor) int { return strings.Compare(a.Name, b.Name) })
	return list
}

func actorOfToken(view raftfsm.View, t *raftfsm.GatewayToken, now int64) actor {
	a := actor{ID: t.ID, Name: t.Agent, Detail: "An agent with a token for you", Since: formatTime(t.CreateTime)}
	switch {
	case t.SelfIssued:
		a.Name, a.Detail = t.Name, "A token that you created for the agent "+t.Agent
	case t.Name != "":
		a.Detail += ", named " + t.Name
	}
	if t.SelfIssued && len(t.Upstreams) > 0 { // an operator's list may name servers that are hidden from the user
		a.Detail += " (only " + strings.Join(t.Upstreams, ", ") + ")"
	}
	if t.ExpireTime != 0 {
		a.Expires = formatTime(view.GatewayTokenExpiry(t, now))
	}
	switch err := view.CheckGatewayToken(t, now); {
	case errors.Is(err, raftfsm.ErrBeyondSelfService):
		a.Pause = "An administrator has turned off such tokens or shortened their lifetime. It works again if that is undone."
	case errors.Is(err, raftfsm.ErrIssuerAway):
		a.Pause = "It works again when the administrator who issued it has signed in again."
	}
	return a
}

// recentActors lists the agents that have called with a presented or traded token, of which the state has no record.
func recentActors(view raftfsm.View, user string, uses map[string]audit.Record) (list []actor) {
	latest := map[string]audit.Record{}
	for token, use := range uses {
		hasOwnEntry := ActsFor(view, token, user) || strings.HasPrefix(token, authserver.AuthorizationPrefix) // or had one, until it ended
		if !hasOwnEntry && use.Supersedes(latest[use.Agent]) {
			latest[use.Agent] = use
		}
	}
	for name, use := range latest {
		if name == raftfsm.AgentInteractive {
			name = "Other apps"
		}
		list = append(list, actor{Name: name, Detail: "Has recently acted for you", Last: newActivity(use)})
	}
	return list
}

// activity is an actor's latest request.
type activity struct {
	callOutcome
	// Object completes the outcome's Verb. Client is as in a call.
	Object, Client, Time string
}

func newActivity(r audit.Record) *activity {
	a := &activity{Client: identity.CleanAppName(r.ClientName), Time: formatTime(r.Time.UnixMilli())}
	if r.IsProtocolTraffic() { // such as a list, which uses nothing
		a.Verb = "contacted"
		a.Object = "the gateway"
		return a
	}
	a.callOutcome = callOutcomeOf(r)
	a.Object = cmp.Or(r.Item, r.Method)
	if r.Upstream != "" {
		a.Object += " at " + r.Upstream
	}
	return a
}

// handleRevokeForm handles the forms that revoke one agent or app, or all of the signed-in user's access.
func (c *Handler) handleRevokeForm(w http.ResponseWriter, r *http.Request) {
	v := c.viewerOf(r)
	if v == nil {
		c.fail(w, r, &Error{Kind: signedOut, Err: errors.New("revoke access: the form was submitted without a session")}, PathConnect)
		return
	}
	if !c.checkForm(w, r, v) {
		c.fail(w, r, &Error{Kind: badForm, Err: errForm}, PathConnect)
		return
	}
	if r.PostForm.Get("do") == "end-all" {
		if err := c.access.EndAll(r.Context(), v.user.ID); err != nil {
			c.fail(w, r, err, PathConnect)
			return
		}
		text := "Agents and apps can no longer act for you, your accounts are disconnected, and you are signed out everywhere."
		c.show(w, r, http.StatusOK, "message", "All access has ended", message{Text: text, Other: PathLogin})
		return
	}
	id := r.PostForm.Get("id")
	if !ActsFor(c.store.Read(), id, v.user.ID) {
		c.fail(w, r, &Error{Kind: Changed, Err: fmt.Errorf("revoke %q: no such token or authorization belongs to user %q", id, v.user.ID)},
			PathConnect)
		return
	}
	if err := c.access.End(r.Context(), v.user.ID, id); err != nil && !errors.Is(err, raftfsm.ErrNotFound) {
		c.fail(w, r, err, PathConnect)
		return
	}
	http.Redirect(w, r, PathConnect, http.StatusSeeOther)
}

// ActsFor reports whether a gateway token or authorization belongs to a user.
func ActsFor(view raftfsm.View, id, user string) bool {
	t, isToken := view.GatewayToken(id)
	a, isAuthorization := view.Authorization(id)
	return (isToken && t.User == user) || (isAuthorization && a.User == user)
}
