package oversight

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/sallyport-gateway/sallyport/api/auditrecord"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/internal/health"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/credentials"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/lookup"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/operations"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/route"
	"github.com/sallyport-gateway/sallyport/node/audit"
	"github.com/sallyport-gateway/sallyport/node/identity"
	"github.com/sallyport-gateway/sallyport/node/policy/approval"
	"github.com/sallyport-gateway/sallyport/node/telemetry/activity"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const (
	// problemPeriod is how far back a user's refused and failed calls are searched.
	problemPeriod = 7 * 24 * time.Hour
	// problemRecords is how many denials, and how many failures, are read. It is large, because an app in a loop repeats one of them.
	problemRecords = 500
	// maxProblemCalls is how many different calls are reported.
	maxProblemCalls = 10
)

func (a *API) serveGetUserProblems(ctx context.Context, in *userInput) (*wire.UserProblems, error) {
	v := a.Store.Read()
	u, err := lookup.FindKnownUser(ctx, v, in.ID)
	if err != nil {
		return nil, err
	}
	found := wire.UserProblems{Findings: []wire.UserFinding{}}
	addAccess(&found, v, u, a.Clock())
	for _, agent := range v.OwnAgentsOf(u.ID) {
		addAgentSuspension(&found, v, agent.Name)
	}
	addAccounts(&found, v, u, a.Clock())
	addCaps(&found, v, u)
	addApprovals(&found, v, u, a.Clock())
	if !route.MaySeeUsers(ctx) {
		found.Notes = []string{"The user's groups, servers and calls are shown only to the roles auditor, security and owner."}
		return &found, nil
	}
	usable := a.inspector().NewReachFinder().Upstreams(wire.Grantee{User: u.ID})
	addUpstreams(&found, v, u, usable, operations.ClusterConditions(v, a.Cluster.Members(ctx), a.Activity(ctx, activity.Query{})))
	for _, name := range usable {
		if server, ok := v.Upstream(name); ok {
			addExpiredSignIn(&found, v, u, server, a.Clock())
		}
	}
	records := a.findProblemRecords(ctx, u, &found)
	addOpenLinks(&found, v, u, usable, records)
	a.addProblemCalls(ctx, records, &found)
	return &found, nil
}

func add(p *wire.UserProblems, kind, upstream, message, remedy string) {
	p.Findings = append(p.Findings, wire.UserFinding{Kind: kind, Upstream: upstream, Message: message, Remedy: remedy})
}

func addAccess(p *wire.UserProblems, v raftfsm.View, u *raftfsm.User, now time.Time) {
	switch status := statusOf(v, u, now); {
	case status == wire.UserSuspended:
		add(p, "access", "", "An administrator has suspended the user.", "Run `sallyport admit user`. The user then signs in again.")
		return
	case status == wire.UserDisabled && (u.BarredBy != "" || v.BlockOf(u).Disabled == ""):
		add(p, "access", "", "The user is suspended, because their email address or login matches an inactive directory entry.",
			"If that entry was somebody else's, or was deleted and the user has returned, run `sallyport admit user`.")
		return
	case status == wire.UserDisabled:
		add(p, "access", "", "The identity provider has suspended the user.", "Reactivate the user at identity provider "+u.IdP+".")
		return
	case status == wire.UserRevoked && lookup.CountIf(v.CredentialsOf(raftfsm.UserSubject(u.ID)), (*raftfsm.Credential).AwaitsUser) > 0:
		add(p, "access", "", "The user's tokens and apps were revoked on "+wire.Time(u.RevokedTime).Format(time.DateTime)+" UTC.",
			"The user signs in again from their app.")
		return
	case status == wire.UserRevoked:
		add(p, "access", "", "The user's access was revoked on "+wire.Time(u.RevokedTime).Format(time.DateTime)+
			" UTC, with their apps and accounts.",
			"The user signs in again from their app, and connects their accounts again.")
		return
	case v.RefusedTime(u) != 0:
		addRefusal(p, v, u, now)
	case hasLapsedSignIn(v, u, now):
		add(p, "access", "", "The user must sign in daily, because the gateway has no refresh token with which to check them. "+
			"Their apps and their own tokens are paused.", "The user signs in again at "+signInURL(v, u)+" to resume their calls.")
	case status == wire.UserPaused:
		add(p, "access", "", "The user must sign in again, because the identity provider has not confirmed them for a day.",
			"The user signs in again at "+signInURL(v, u)+" to resume their calls.")
	}
	provider, ok := v.IdentityProvider(u.IdP)
	hasGroups := ok && (provider.Provisions() || provider.GroupsClaim != "")
	if unknown := identity.FactsOf(v, u.ID, now).GroupsUnknown; unknown != "" && hasGroups {
		add(p, "groups", "", "The user's groups are unverified: "+unknown+".", "Meanwhile, no policy for a group permits the user anything.")
	}
}

func addRefusal(p *wire.UserProblems, v raftfsm.View, u *raftfsm.User, now time.Time) {
	refusal := "The identity provider refused the user's sign-in on " + wire.Time(v.RefusedTime(u)).Format(time.DateTime) +
		" UTC, so their apps and browsers were signed out."
	if u.RefusalIsDemand {
		refusal += " It may only want consent or a second factor, so their own tokens are paused until they sign in again."
	}
	remedy := "The user signs in again from their app, or at " + signInURL(v, u) + " in a browser."
	if identity.IsPaused(v, u, now) {
		add(p, "access", "", refusal+" Agents that act for them are refused until they sign in again.", remedy)
		return
	}
	add(p, "access", "", refusal+" Agents that act for them continue, because SCIM lists the user as active.",
		remedy+" If they have left, check the provisioning and run `sallyport revoke user`.")
}

func publicURL(v raftfsm.View) string {
	if settings, ok := v.Settings(); ok {
		return settings.PublicURL
	}
	return ""
}

func signInURL(v raftfsm.View, u *raftfsm.User) string {
	return publicURL(v) + "/login?idp=" + url.QueryEscape(u.IdP)
}

func addAccounts(p *wire.UserProblems, v raftfsm.View, u *raftfsm.User, now time.Time) {
	for c := range v.CredentialsOf(raftfsm.UserSubject(u.ID)) {
		isLostByEdit := c.State == raftfsm.CredentialEmpty || c.State == raftfsm.CredentialAside
		if (lookup.RepairedBy(c, now.UnixMilli()) != wire.NeedsUser && !isLostByEdit) || u.HasOwnBlock() {
			continue
		}
		cause := cmp.Or(credentials.NewCredential(c).Cause(), "it is "+string(c.State))
		switch {
		case c.State == raftfsm.CredentialActive && !c.IsRejected():
			cause = "it has expired"
		case c.State == raftfsm.CredentialEmpty:
			cause = "the server's settings have changed"
		}
		_, hasUpstream := v.Upstream(c.Upstream)
		switch {
		case c.IsIdentity() && c.State != raftfsm.CredentialEmpty:
			add(p, "account", "", "The user's sign-in can no longer be renewed: "+cause+".", "The user signs in again at "+signInURL(v, u))
		case !hasUpstream, c.Grant.OnBehalf() && c.State == raftfsm.CredentialEmpty: // the gateway needs nothing from the user
		case c.AwaitsUser():
			add(p, "account", c.Upstream, "The account at "+c.Upstream+" cannot be used: "+cause+".", "The user signs in again at "+signInURL(v, u))
		case c.State == raftfsm.CredentialAside && !c.Grant.OnBehalf():
			add(p, "account", c.Upstream, "The account at "+c.Upstream+" cannot be used: "+cause+".",
				"Ask an operator to undo the change. Only if it stays, the user connects again at "+publicURL(v)+"/connect/"+c.Upstream)
		case c.Grant.OnBehalf():
			add(p, "account", c.Upstream, "The gateway has no token for the user at "+c.Upstream+": "+cause+".",
				"The user signs in again at "+signInURL(v, u))
		default:
			add(p, "account", c.Upstream, "The user must reconnect the account at "+c.Upstream+": "+cause+".",
				"The user connects it again at "+publicURL(v)+"/connect/"+c.Upstream)
		}
	}
}

// addCaps reports the user's own daily cap, and those of the agents as which the user's apps act.
func addCaps(p *wire.UserProblems, v raftfsm.View, u *raftfsm.User) {
	addUserCap(p, v, u)
	agents := map[string]bool{}
	for granted := range v.AuthorizationsOf(u.ID) {
		agents[granted.Agent] = true
	}
	for _, agent := range slices.Sorted(maps.Keys(agents)) {
		addAgentCap(p, v, agent)
	}
}

func addUserCap(p *wire.UserProblems, v raftfsm.View, u *raftfsm.User) {
	addSpentCap(p, v, raftfsm.CapUser, u.ID, "The user's", "userLimits.perDay of identity provider "+u.IdP)
}

func addAgentCap(p *wire.UserProblems, v raftfsm.View, agent string) {
	addSpentCap(p, v, raftfsm.CapAgent, agent, "Agent "+agent+"'s", "limits.perDay of that agent, which all its users share")
}

func addSpentCap(p *wire.UserProblems, v raftfsm.View, kind raftfsm.CapKind, name, whose, field string) {
	if use := lookup.DailyUse(v, kind, name); use.PerDay > 0 && use.Reserved >= use.PerDay {
		add(p, "cap", "", fmt.Sprintf("%s daily cap is spent: all %d calls are used or reserved.", whose, use.PerDay),
			"Wait until 00:00 UTC, or raise "+field+".")
	}
}

func addApprovals(p *wire.UserProblems, v raftfsm.View, u *raftfsm.User, now time.Time) {
	for request := range v.ApprovalsFor(u.ID) {
		call := "A call of " + request.Upstream + "/" + request.Tool
		switch approval.StatusOf(v, request, now) {
		case approval.Pending:
			add(p, "approval", request.Upstream, call+" waits for approval by "+approval.DescribeAwaited(request, "the user")+".",
				"The approver decides at "+approval.URL(v, request.ID)+" and the user then repeats the call.")
		case approval.Approved:
			add(p, "approval", request.Upstream, call+" is approved, but has not been made.", "The user repeats exactly that call.")
		}
	}
}

// addUpstreams reports the trouble of the upstreams that the user may use.
func addUpstreams(p *wire.UserProblems, v raftfsm.View, u *raftfsm.User, usable []string, conditions []wire.ClusterCondition) {
	for _, name := range usable {
		addEmergencyStop(p, v, name)
		if upstream, ok := v.Upstream(name); ok && lacksAccount(v, u, upstream) {
			p.NotConnected = append(p.NotConnected, name)
		}
	}
	for _, c := range conditions {
		if name := upstreamOf(c.Condition); c.NeedsAttention() && slices.Contains(usable, name) {
			add(p, "upstream", name, fmt.Sprintf("Server %s needs attention (%s): %s.", name, c.State, c.Message), c.Remedy)
		}
	}
}

func addAgentSuspension(p *wire.UserProblems, v raftfsm.View, name string) {
	if v.IsAgentSuspended(name) {
		add(p, "access", "", "An operator has suspended agent "+name+", so all calls through it are refused.",
			"Run `sallyport admit agent "+name+"`.")
	}
}

func addEmergencyStop(p *wire.UserProblems, v raftfsm.View, name string) {
	if _, isStopped := v.Stopped(name); isStopped {
		add(p, "upstream", name, "An operator has stopped the use of server "+name+".", "`sallyport admit` lifts the emergency stop.")
	}
}

// lacksAccount reports whether the user has yet to connect an account that the upstream needs.
func lacksAccount(v raftfsm.View, u *raftfsm.User, upstream *raftfsm.Upstream) bool {
	account, hasAccount := v.Credential(raftfsm.CredentialID(upstream.Name, raftfsm.UserSubject(u.ID)))
	return upstream.Source().NeedsUserToConnect() && (!hasAccount || account.State == raftfsm.CredentialRevoked)
}

// upstreamOf returns the upstream for all of whose callers a condition matters, or "".
func upstreamOf(c health.Condition) string {
	first, rest, _ := strings.Cut(c.Subject, "/")
	switch {
	case c.Kind == health.Upstream, c.Kind == health.Credential, c.Kind == health.TokenEndpoint:
		return first
	case c.Kind == health.DailyCap && (first == string(raftfsm.CapUpstream) || first == string(raftfsm.CapTool)):
		name, _, _ := strings.Cut(rest, "/")
		return name
	}
	return ""
}

// findProblemRecords returns the user's latest denials, failures and changes, the newest first. It notes what it could not read.
func (a *API) findProblemRecords(ctx context.Context, u *raftfsm.User, p *wire.UserProblems) (records []audit.Record) {
	denials := audit.Filter{User: u.ID, Since: a.Clock().Add(-problemPeriod), Limit: problemRecords}
	failures, changes := denials, denials
	changes.Kind = string(auditrecord.KindAdmin)
	denials.Kind = string(auditrecord.KindUse)
	denials.Decision = auditrecord.Denied
	failures.Only = audit.OnlyFailures
	missing := map[string]string{}
	for _, filter := range []audit.Filter{denials, failures, changes} {
		list, err := a.searchAudit(ctx, filter)
		if err != nil {
			p.Notes = append(p.Notes, "The audit log cannot be read: "+err.Error()+".")
			return nil
		}
		records = append(records, list.Records...)
		maps.Copy(missing, list.Missing)
	}
	for _, node := range slices.Sorted(maps.Keys(missing)) {
		p.Notes = append(p.Notes, "The calls at node "+node+" are missing: "+missing[node]+".")
	}
	slices.SortStableFunc(records, func(a, b audit.Record) int { return b.Time.Compare(a.Time) })
	return records
}

// addProblemCalls adds the user's latest denials and failures, each kind of them once.
func (a *API) addProblemCalls(ctx context.Context, records []audit.Record, p *wire.UserProblems) {
	p.Calls = groupProblemCalls(records)
	for i := range p.Calls {
		r := p.Calls[i].Latest
		if r.Decision != auditrecord.Denied || !auditrecord.IsCall(r.Method) || r.IsRefusedOutsidePolicies() {
			continue
		}
		call := wire.PolicyRequest{Agent: r.Agent, User: r.User, Action: r.Method, Upstream: r.Upstream, Item: r.Item, Era: r.Era}
		_ = call.Network.UnmarshalText([]byte(r.Address))            // some records have no address
		if question, err := a.policyRequest(ctx, call); err == nil { // it fails if the agent has been deleted since
			p.Calls[i].MissingGroups = a.Policies.MissingGroups(question)
		}
	}
}

// groupProblemCalls counts the records of each item and result, and returns the most recent ones. It compares no reasons, because they
// can contain times and counts.
func groupProblemCalls(records []audit.Record) (calls []wire.ProblemCall) {
	for _, r := range records {
		if r.Kind == auditrecord.KindAdmin {
			continue
		}
		count := uint64(1)
		if r.Decision == auditrecord.Denied {
			count = auditrecord.CountDenials([]byte(r.Reason))
		}
		i := slices.IndexFunc(calls, func(c wire.ProblemCall) bool {
			return c.Latest.Upstream == r.Upstream && c.Latest.Method == r.Method && c.Latest.Item == r.Item && c.Latest.Status == r.Status
		})
		switch {
		case i >= 0:
			calls[i].Count += count
			if calls[i].Latest.IsDenialSummary() { // a summary has no reason
				calls[i].Latest = r
			}
		case len(calls) < maxProblemCalls:
			calls = append(calls, wire.ProblemCall{Latest: r, Count: count})
		}
	}
	return calls
}
