// Package useraccess lets users see and revoke the access that agents have in their name, and builds the links at which they grant it.
package useraccess

import (
	"context"
	"crypto/rand"
	"log/slog"
	"net/http"
	"slices"
	"time"

	"github.com/sallyport-gateway/sallyport/api/auditrecord"
	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/node/admin/revoker"
	"github.com/sallyport-gateway/sallyport/node/audit"
	"github.com/sallyport-gateway/sallyport/node/audit/clusterlog"
	"github.com/sallyport-gateway/sallyport/node/identity"
	"github.com/sallyport-gateway/sallyport/node/identity/admins"
	"github.com/sallyport-gateway/sallyport/node/policy"
	"github.com/sallyport-gateway/sallyport/node/web/adminconsole"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// Access implements userpages.Access.
type Access struct {
	Cluster  *cluster.Node
	Audit    *audit.Log      // this node's log
	Records  *clusterlog.Log // the logs of all nodes
	Denials  *audit.Denials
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
	return a.Revoker.RevokeAndWait(ctx, revoker.Request{
		Kind: raftfsm.RevokeToken, Subject: token, Reason: "ended by the user", By: "user " + user, Record: audit.Record{User: user},
	})
}

// EndAll implements userpages.Access.
func (a Access) EndAll(ctx context.Context, user string) error {
	return a.Revoker.RevokeAndWait(ctx, revoker.Request{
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
		if t.RevokedIndex != 0 || t.User == "" || (!fromSession && t.Hash != inCookie) {
			continue
		}
		err := a.Revoker.RevokeAndWait(r.Context(), revoker.Request{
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
	return a.Revoker.RevokeAndWait(ctx, revoker.Request{
		Kind: raftfsm.RevokeCredential, Subject: raftfsm.CredentialID(name, raftfsm.UserSubject(user)),
		Reason: "disconnected by the user", By: "user " + user,
		Record: audit.Record{User: user, Change: "disconnect"},
	})
}

// Connected implements userpages.Access. A failed audit write does not undo the connection: no credential has left the node.
func (a Access) Connected(ctx context.Context, user, credential string) {
	if err := ConnectionRecorder(a.Audit)(context.WithoutCancel(ctx), user, credential); err != nil {
		a.Logger.Warn("a connection cannot be recorded in the audit log", "user", user, "credential", credential, "error", err)
	}
}

// ConnectFailed implements userpages.Access.
func (a Access) ConnectFailed(user, name, reason string) {
	r := audit.Record{
		Time: time.Now(), ID: rand.Text(), Kind: auditrecord.KindAdmin, User: user, Upstream: name, Decision: auditrecord.Denied, Reason: reason,
		Change: auditrecord.ChangeConnect, Subject: "credential/" + raftfsm.CredentialID(name, raftfsm.UserSubject(user)),
	}
	if counted, ok := a.Denials.Count(audit.DeniedCaller{Kind: auditrecord.KindAdmin, LinkTo: name}, &r); ok {
		r.Reason = counted
		a.Audit.Note(r)
	}
}

// ConnectionRecorder returns a function that writes the audit record of a user who connects an account.
func ConnectionRecorder(log *audit.Log) func(ctx context.Context, user, credential string) error {
	return func(ctx context.Context, user, credential string) error {
		return log.Append(ctx, audit.Record{
			ID: rand.Text(), Kind: auditrecord.KindAdmin, User: user, Decision: auditrecord.Allowed,
			Change: auditrecord.ChangeConnect, Subject: "credential/" + credential,
		})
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
	agents := a.Cluster.Read().OwnAgentsOf(user)
	r := a.requestOf(user, raftfsm.AgentInteractive)
	r.Action = "tools/call"
	return func(upstream, tool string) bool {
		r.Upstream, r.Item = upstream, tool
		if stored, ok := a.Cluster.Read().Tool(upstream, tool); ok && len(a.Policies.HoldsOf(stored, r.Time)) > 0 {
			return false
		}
		return slices.ContainsFunc(agents, func(agent *raftfsm.Agent) bool { return a.Policies.MayList(r.Through(agent)) })
	}
}

// OwnAgent implements userpages.Access.
func (a Access) OwnAgent(user string) func(upstream string) string {
	agents := a.Cluster.Read().OwnAgentsOf(user)
	r := a.requestOf(user, raftfsm.AgentInteractive)
	return func(upstream string) string {
		r.Upstream = upstream
		if len(agents) > 1 && !a.Policies.UserMayUseSoon(r) { // a refused user must not cost the leader one decision for each agent
			return ""
		}
		for _, agent := range agents {
			if a.Policies.MayUseSoon(r.Through(agent)) {
				return agent.Name
			}
		}
		return ""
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
	record := view.AgentOrEmpty(agent)
	r := policy.NewRequest(record, now)
	r.AgentIndex = max(record.ModifyIndex, 1) // the built-in agent may not be stored, but needs an index for its results to be cached
	r.User, r.Facts = user, identity.FactsOf(view, user, now)
	return r
}
