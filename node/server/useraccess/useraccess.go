// Package useraccess lets users see and revoke the access that agents have in their name, and builds the links at which they grant it.
package useraccess

import (
	"context"
	"crypto/rand"
	"encoding/base64"
	"log/slog"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/crypto"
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
	tokens := slices.Collect(view.AdminTokensOf(session.User))
	if t, ok := view.AdminTokenByHash(inCookie); ok && t.User != session.User {
		tokens = append(tokens, t)
	}
	for _, t := range tokens {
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
func (a Access) Usable(user, agent string) func(upstream string) bool {
	r := a.requestOf(user, agent)
	return func(upstream string) bool {
		r.Upstream = upstream
		return a.Policies.MayUseSoon(r)
	}
}

// UsableTools implements userpages.Access.
func (a Access) UsableTools(user string) func(upstream, tool string) bool {
	r := a.requestOf(user, raftfsm.AgentInteractive)
	r.Action = "tools/call"
	return func(upstream, tool string) bool {
		r.Upstream, r.Item = upstream, tool
		return a.Policies.MayList(r)
	}
}

// IsUsableByAnyAgent implements userpages.Access. Policies may keep apps from an upstream that the user reaches through an agent.
func (a Access) IsUsableByAnyAgent(user, upstream string) bool {
	r := a.requestOf(user, raftfsm.AgentInteractive)
	r.Upstream = upstream
	if !a.Policies.UserMayUseSoon(r) { // a refused user must not cost the leader one decision for each agent
		return false
	}
	if a.Policies.MayUseSoon(r) {
		return true
	}
	for agent := range a.Cluster.Read().Agents() {
		if a.Usable(user, agent.Name)(upstream) {
			return true
		}
	}
	return false
}

// requestOf describes to the policies an agent that acts for a user.
func (a Access) requestOf(user, agent string) policy.Request {
	view, now := a.Cluster.Read(), time.Now()
	// The built-in agent may not be stored, but needs an index for its results to be cached.
	r := policy.Request{Agent: agent, AgentIndex: 1, User: user, Time: now}
	if stored, ok := view.Agent(agent); ok {
		r.AgentIndex, r.Roles, r.Labels = stored.ModifyIndex, stored.Roles, stored.Labels
	}
	r.Facts = identity.FactsOf(view, user, now)
	return r
}

// IsInvited implements userpages.Access.
func (a Access) IsInvited(user, upstream, invitation string) bool {
	sealed, err := base64.RawURLEncoding.DecodeString(invitation)
	if err == nil {
		_, err = a.Cluster.Keys().Named(raftfsm.KeyringSession).Open(sealed, invitationBinding(user, upstream))
	}
	return err == nil
}

// invite adds to a connect link the proof that the policies have permitted a call, if the page could not find that out by itself. The
// permit may depend on groups or claims that only the caller's token has.
func (a Access) invite(query url.Values, caller identity.Caller, upstream string) {
	user := caller.UserID()
	if user == "" || a.Usable(user, caller.Agent.Name)(upstream) {
		return
	}
	sealed, err := a.Cluster.Keys().Named(raftfsm.KeyringSession).Seal(crypto.Secret{}, invitationBinding(user, upstream))
	if err != nil {
		a.Logger.Warn("a connect link lacks its invitation, so its page may refuse the user", "user", user, "upstream", upstream, "error", err)
		return
	}
	query.Set("invitation", base64.RawURLEncoding.EncodeToString(sealed))
}

func invitationBinding(user, upstream string) crypto.Binding {
	return crypto.Binding{Kind: "invitation", ID: raftfsm.CredentialID(upstream, raftfsm.UserSubject(user))}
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
	a.invite(query, caller, name)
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
