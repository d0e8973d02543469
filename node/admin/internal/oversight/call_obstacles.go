package oversight

import (
	"slices"

	"github.com/sallyport-gateway/sallyport/api/policytext"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/node/policy"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// findObstacles returns what would stop a call apart from the policies. It only reads the state: a real call would use the user's
// account, and would look like one from their own app.
func findObstacles(v raftfsm.View, policies policy.Version, call policy.Request) []wire.UserFinding {
	var p wire.UserProblems
	addAgentSuspension(&p, v, call.Agent)
	u, hasUser := v.User(call.User)
	if hasUser {
		if refusal := findUserRefusal(v, u, call); len(refusal) > 0 {
			return append(refusal, p.Findings...) // no other remedy helps before this one
		}
		addUserCap(&p, v, u)
	}
	addAgentCap(&p, v, call.Agent)
	upstream, exists := v.Upstream(call.Upstream)
	switch {
	case !exists:
		add(&p, "upstream", call.Upstream, "There is no server "+call.Upstream+".", "Check the name, or add the server.")
		return p.Findings
	case hasUser:
		addAccountAt(&p, v, u, upstream, call)
	case call.User == "" && (upstream.PerUser() || upstream.ActAsUser):
		add(&p, "account", upstream.Name, "An agent can call "+upstream.Name+" only while it acts for a user.",
			"Check again with that user, and issue the agent's token with `--user`. A bot needs a server with a shared account or key.")
	}
	addUpstreamLimits(&p, v, upstream, call)
	addReview(&p, policies.Review(v, upstream, call.Time), call)
	return p.Findings
}

// findUserRefusal returns what stops all of a user's calls through the call's agent.
func findUserRefusal(v raftfsm.View, u *raftfsm.User, call policy.Request) []wire.UserFinding {
	var p wire.UserProblems
	// A user who only has to sign in again can still be represented by an agent with a token of its own.
	status := statusOf(v, u, call.Time)
	if call.Agent == raftfsm.AgentInteractive || (status != wire.UserActive && status != wire.UserRevoked) {
		addAccess(&p, v, u, call.Time)
	}
	// Unknown groups are already part of the decision.
	return slices.DeleteFunc(p.Findings, func(f wire.UserFinding) bool { return f.Kind == "groups" })
}

// addAccountAt reports the trouble of the one account that a call would use.
func addAccountAt(p *wire.UserProblems, v raftfsm.View, u *raftfsm.User, upstream *raftfsm.Upstream, call policy.Request) {
	if lacksAccount(v, u, upstream) {
		add(p, "account", upstream.Name, "The user has not connected an account at "+upstream.Name+".",
			"The user connects it at "+publicURL(v)+"/connect/"+upstream.Name)
		return
	}
	var accounts wire.UserProblems
	addAccounts(&accounts, v, u, call.Time)
	for _, f := range accounts.Findings {
		isAboutSignIn := f.Upstream == ""
		if (f.Upstream == upstream.Name && upstream.PerUser()) || (isAboutSignIn && upstream.Source() == raftfsm.SourceExchange) {
			p.Findings = append(p.Findings, f)
		}
	}
	if !upstream.PresentedToken { // otherwise the caller may bring a token of its own
		addExpiredSignIn(p, v, u, upstream, call.Time)
	}
}

// addUpstreamLimits reports what stops the call for every caller.
func addUpstreamLimits(p *wire.UserProblems, v raftfsm.View, upstream *raftfsm.Upstream, call policy.Request) {
	name := upstream.Name
	addEmergencyStop(p, v, name)
	addSharedAccount(p, v, upstream, call)
	addSpentCap(p, v, raftfsm.CapUpstream, name, "Server "+name+"'s", "limits.perDay of that server")
	if call.Action != "tools/call" {
		return
	}
	addSpentCap(p, v, raftfsm.CapTool, raftfsm.ToolID(name, call.Item), "The tool's", "its perDay in the toolLimits of server "+name)
	tool, isKnown := v.ToolRecord(name, call.Item)
	isKnown = isKnown && tool.HasDefinition()
	isChangedSincePin := upstream.Pin && isKnown && tool.Changed()
	isNewSincePin := upstream.Pin && !isKnown && v.IsPinClosed(name)
	if isChangedSincePin || isNewSincePin {
		add(p, "upstream", name, "Server "+name+" serves only reviewed tools, and this tool's definition is not accepted.",
			"Review it with `sallyport tool approve`.")
	}
}

func addReview(p *wire.UserProblems, review policy.Review, call policy.Request) {
	if holds := review.Foresee(call.Item); len(holds) > 0 && call.Action == "tools/call" {
		add(p, "upstream", call.Upstream, "The tool waits for review, because "+holds.Reason()+".", policytext.ReviewRemedy)
	}
}

// addSharedAccount reports a shared account that has no token for the call, and cannot get one.
func addSharedAccount(p *wire.UserProblems, v raftfsm.View, u *raftfsm.Upstream, call policy.Request) {
	if c, ok := v.SharedAccount(u.Name); !u.SharedAccount || (ok && c.Aside == nil && c.IsUsable(call.Time.UnixMilli())) {
		return
	}
	add(p, "account", u.Name, "The shared account of "+u.Name+" is not connected.",
		"An administrator connects it at "+publicURL(v)+"/connect/"+u.Name)
}
