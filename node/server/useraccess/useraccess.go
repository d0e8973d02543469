// Package useraccess lets users see and revoke the access that agents have in their name, and builds the links at which they grant it.
package useraccess

import (
	"context"
	"crypto/rand"
	"log/slog"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/node/api"
	"github.com/sallyport-gateway/sallyport/node/api/revoker"
	"github.com/sallyport-gateway/sallyport/node/audit"
	"github.com/sallyport-gateway/sallyport/node/audit/clusterlog"
	"github.com/sallyport-gateway/sallyport/node/identity"
	"github.com/sallyport-gateway/sallyport/node/identity/admins"
	"github.com/sallyport-gateway/sallyport/node/policy"
	"github.com/sallyport-gateway/sallyport/node/server/addresses"
	"github.com/sallyport-gateway/sallyport/node/upstream"
	"github.com/sallyport-gateway/sallyport/node/web/adminconsole"
	"github.com/sallyport-gateway/sallyport/node/web/userpages"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// Access implements userpages.Access.
type Access struct {
	Cluster  *cluster.Node
	Audit    *audit.Log      // this node's log
	Records  *clusterlog.Log // the logs of all nodes
	Revoker  *revoker.Revoker
	Policies *policy.Engine
	Logger   *slog.Logger
}

// LastUses implements userpages.Access.
func (a Access) LastUses(ctx context.Context, user string) map[string]audit.Record {
	return a.Records.Latest(ctx, user)
}

// End implements userpages.Access.
func (a Access) End(ctx context.Context, user, token string) error {
	return a.Revoker.RevokeAndWait(ctx, api.RevokeRequest{
		Kind: raftfsm.RevokeToken, Subject: token, Reason: "ended by the user", By: "user " + user, Record: audit.Record{User: user},
	})
}

// EndAll implements userpages.Access.
func (a Access) EndAll(ctx context.Context, user string) error {
	return a.Revoker.RevokeAndWait(ctx, api.RevokeRequest{
		Kind: raftfsm.RevokeUser, Subject: user, Reason: "ended by the user", By: "user " + user, Record: audit.Record{User: user},
	})
}

// SignOutConsole implements userpages.Access. The session finds a console under another host name, whose cookie is not sent here. The
// cookie finds a console that was opened from an earlier session.
func (a Access) SignOutConsole(r *http.Request, session *raftfsm.Session) error {
	view := a.Cluster.Read()
	inCookie := adminconsole.SignInTokenHash(r, a.Cluster.Keys().Named(raftfsm.KeyringSession))
	for t := range view.AdminTokens() {
		fromSession := t.EndsAtLogout() && t.SignIn == session.ID && t.Name == admins.ConsoleTokenName
		if t.RevokedIndex != 0 || t.User == "" || !fromSession && t.Hash != inCookie {
			continue
		}
		err := a.Revoker.RevokeAndWait(r.Context(), api.RevokeRequest{
			Kind: raftfsm.RevokeToken, Subject: t.ID, SignOut: true, Reason: "signed out", By: "user " + session.User,
			Record: audit.Record{User: session.User},
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// Disconnect implements userpages.Access. The leader later revokes the tokens at their authorization server.
func (a Access) Disconnect(ctx context.Context, user, name string) error {
	return a.Revoker.RevokeAndWait(ctx, api.RevokeRequest{
		Kind: raftfsm.RevokeCredential, Subject: raftfsm.CredentialID(name, raftfsm.UserSubject(user)),
		Reason: "disconnected by the user", By: "user " + user,
		Record: audit.Record{User: user, Change: "disconnect"},
	})
}

// Connected implements userpages.Access. A failed audit write does not undo the connection: no credential has left the node.
func (a Access) Connected(ctx context.Context, user, name string) {
	const change = "connect"
	err := a.Audit.Append(context.WithoutCancel(ctx), audit.Record{
		ID: rand.Text(), Kind: audit.KindAdmin, User: user, Change: change,
		Subject: "credential/" + raftfsm.CredentialID(name, raftfsm.UserSubject(user)), Decision: audit.Allowed,
	})
	if err != nil {
		a.Logger.Warn("a user's connection cannot be recorded in the audit log", "user", user, "change", change, "upstream", name, "error", err)
	}
}

// Usable implements userpages.Access.
func (a Access) Usable(user string) func(upstream string) bool {
	r := a.requestOf(user)
	return func(upstream string) bool {
		r.Upstream = upstream
		return a.Policies.MayUse(r)
	}
}

// IsUsableByAnyAgent implements userpages.Access. Policies may keep apps from an upstream that the user reaches through an agent.
func (a Access) IsUsableByAnyAgent(user, upstream string) bool {
	r := a.requestOf(user)
	if r.Upstream = upstream; a.Policies.MayUse(r) {
		return true
	}
	for agent := range a.Cluster.Read().Agents() {
		r.Agent, r.AgentIndex, r.Roles, r.Labels = agent.Name, agent.ModifyIndex, agent.Roles, agent.Labels
		if a.Policies.MayUse(r) {
			return true
		}
	}
	return false
}

// requestOf describes to the policies a user who works in an app.
func (a Access) requestOf(user string) policy.Request {
	view, now := a.Cluster.Read(), time.Now()
	r := policy.Request{Agent: raftfsm.AgentInteractive, User: user, Era: "modern", Time: now}
	r.Groups, r.GroupsUnknown = identity.GroupsOf(view, user, now)
	if u, ok := view.User(user); ok {
		r.Email, r.Claims = u.Email, u.Claims
	}
	return r
}

// ConnectURL returns the page at which the caller's user connects an upstream, or signs in if that is all that is needed.
func (a Access) ConnectURL(name string, caller identity.Caller, ask upstream.Question) string {
	view := a.Cluster.Read()
	base := addresses.ClusterURL(view)
	if base == "" {
		return ""
	}
	if u, ok := view.Upstream(name); ok && u.Grant.OnBehalf() || caller.Paused {
		query := url.Values{"return": {userpages.PathConnect}}
		if caller.User != nil {
			query.Set("idp", caller.User.IdP)
			if c, ok := view.SignInOf(caller.User); ok && ask.Claims == "" {
				ask.Claims = c.Claims
			}
		}
		if ask.Prompt != "" {
			query.Set("prompt", ask.Prompt)
		}
		if ask.Claims != "" {
			query.Set("claims", ask.Claims)
		}
		return base + userpages.PathLogin + "?" + query.Encode()
	}
	query := url.Values{}
	_, issued := view.GatewayToken(caller.Token)
	if _, granted := view.Authorization(caller.Token); issued || granted { // so that the page can name the agent
		query.Set("token", caller.Token)
	}
	if len(ask.Scopes) > 0 {
		query.Set("scope", strings.Join(ask.Scopes, " "))
	}
	if ask.Claims != "" {
		query.Set("claims", ask.Claims)
	}
	address := base + userpages.PathConnect + "/" + name
	if len(query) > 0 {
		address += "?" + query.Encode()
	}
	return address
}
