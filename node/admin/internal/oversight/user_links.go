package oversight

import (
	"slices"
	"time"

	"github.com/sallyport-gateway/sallyport/api/auditrecord"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/node/audit"
	"github.com/sallyport-gateway/sallyport/node/credential"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// This file finds out why a user's calls end in a link to connect an account or to sign in.

// addExpiredSignIn reports a server for which the gateway cannot exchange the user's sign-in, unless a finding already asks for a new one.
func addExpiredSignIn(p *wire.UserProblems, v raftfsm.View, u *raftfsm.User, server *raftfsm.Upstream, now time.Time) {
	cause := credential.WhyMustSignIn(v, server, u.ID, now)
	if cause == "" || hasFinding(p, "access", "") || hasFinding(p, "account", "") || hasFinding(p, "account", server.Name) {
		return
	}
	remedy := "The user signs in again at " + signInURL(v, u)
	if provider, ok := v.IdentityProvider(u.IdP); ok && !provider.RequestsOfflineAccess() && !provider.MayDefaultToOfflineAccess() {
		remedy = "To make sign-ins last, add offline_access to the scopes of identity provider " + u.IdP + ". " + remedy
	}
	add(p, "account", server.Name, "The user must sign in again to use "+server.Name+", because "+cause+".", remedy)
}

func hasFinding(p *wire.UserProblems, kind, server string) bool {
	return slices.ContainsFunc(p.Findings, func(f wire.UserFinding) bool { return f.Kind == kind && f.Upstream == server })
}

// addOpenLinks reports the links that the user has not followed to the end. Only the audit log shows some of their causes, such as a
// demand for consent or for more scopes. records holds the user's denials, failures and connections, the newest first.
func addOpenLinks(p *wire.UserProblems, v raftfsm.View, u *raftfsm.User, usable []string, records []audit.Record) {
	if hasFinding(p, "access", "") { // no other remedy helps before that one
		return
	}
	for _, name := range usable {
		server, ok := v.Upstream(name)
		if !ok || !server.PerUser() {
			continue
		}
		link, attempt := latestLink(v, u, server, records)
		isExplainedByAttempt := attempt != nil && lacksAccount(v, u, server)
		if link != nil && !isExplainedByAttempt && !hasFinding(p, "account", name) {
			add(p, "account", name, "A call to "+name+" on "+formatUTC(link.Time)+" ended in a link: "+link.Explanation()+".",
				"The user repeats the call, and opens the link that their app shows.")
		}
		if isExplainedByAttempt || (attempt != nil && hasFinding(p, "account", name)) {
			add(p, "account", name, "The account at "+name+" was not connected on "+formatUTC(attempt.Time)+": "+attempt.Reason+".",
				"The user starts again at "+publicURL(v)+"/connect/"+name)
		}
	}
}

// latestLink returns the last call that ended in a link which is still open, and the last failed attempt to connect. Either may be nil.
func latestLink(v raftfsm.View, u *raftfsm.User, server *raftfsm.Upstream, records []audit.Record) (link, attempt *audit.Record) {
	id := server.CredentialFor(u.ID)
	isExchange := server.Source() == raftfsm.SourceExchange
	settled := max(server.CreateTime, u.CreateTime)
	if isExchange {
		settled = max(settled, u.LoginTime)
		if token, ok := v.Credential(id); ok && token.State == raftfsm.CredentialActive {
			settled = max(settled, token.ObtainTime)
		}
	}
	for i, r := range records {
		isConnection := r.Change == auditrecord.ChangeConnect && r.Subject == "credential/"+id
		if r.Time.UnixMilli() < settled || (isConnection && r.Decision == auditrecord.Allowed) {
			break
		}
		if isConnection && attempt == nil {
			attempt = &records[i]
		}
		// A call that was refused for lack of an account is settled once there is one. addAccounts reports an account that has stopped working.
		if r.Upstream == server.Name && r.EndedInLink() && link == nil && (isExchange || r.Failed() || lacksAccount(v, u, server)) {
			link = &records[i]
		}
	}
	return link, attempt
}

func formatUTC(t time.Time) string { return t.UTC().Format(time.DateTime) + " UTC" }
