package permit

import (
	"bytes"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
	"github.com/sallyport-gateway/sallyport/node/identity"
	"github.com/sallyport-gateway/sallyport/node/identity/authserver"
	"github.com/sallyport-gateway/sallyport/node/policy"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// authorize decides whether the caller may do what the message asks for.
func (d *Authorized) authorize(view raftfsm.View) error {
	req := d.req
	policies := d.authority.cfg.Policies
	if err := req.Caller.CheckSuspension(policies.State.Read()); err != nil {
		return d.Deny(err.Error(), pipeline.AdviceSuspended)
	}
	if reason := stopReason(view, req.Upstream); reason != "" {
		return d.Deny(reason, pipeline.AdviceStopped)
	}
	if reason := tokenRestriction(req, req.Upstream); reason != "" {
		return d.Deny(reason, "use a token that is valid for "+req.Upstream.Name)
	}
	if err := d.checkScope(); err != nil {
		return err
	}
	if req.Message != nil && req.Message.Kind != mcp.Response && !IsKnownMethod(view, req) {
		return unknownMethod(req)
	}
	if req.IsAggregate() {
		return d.checkGroupsExpired()
	}
	// For a task, check only that the caller could still call its tool with some arguments. The original arguments are no longer known, and
	// were checked when the task began.
	for _, task := range req.Tasks {
		if !policies.mayUseTask(req, task) {
			return d.Deny(
				fmt.Sprintf("%s is no longer allowed to call the tool %s/%s, or to use its tasks", req.Caller.Agent.Name, req.Upstream.Name, task.Tool),
				"ask an operator to change the policy",
			)
		}
	}
	hasItems := false
	for query := range policies.queries(req) {
		hasItems = true
		query.Time = time.Now() // not the start of the request, or a slow upload would outlast the end of a rule
		d.decide(&query)
		if !d.decision.Allowed && !d.decision.NeedsApproval() {
			return d.denyByPolicy(view, query)
		}
		d.approvers = append(d.approvers, d.decision.Approvers...)
	}
	if !hasItems {
		return d.authorizeUpstream()
	}
	if err := d.checkReview(view); err != nil {
		return err
	}
	return d.checkPin(view)
}

// authorizeUpstream authorizes a message that names no tool, prompt or resource, such as tools/list. It suffices that the caller may use
// some item of the upstream, because lists are filtered later.
func (d *Authorized) authorizeUpstream() error {
	req := d.req
	if err := d.checkGroupsExpired(); err != nil || d.authority.cfg.Policies.permitsAnything(req, req.Upstream) {
		return err
	}
	if reason := d.authority.cfg.Policies.UnknownFacts(req, req.Upstream); reason != "" {
		return d.Deny(reason, unknownFactsAdvice)
	}
	who := "agent " + req.Caller.Agent.Name
	if req.Caller.IsUsersApp() {
		who = "the user"
	} else if req.Caller.User != nil {
		who += ", acting for the user,"
	}
	return d.denyAccess("no policy permits "+who+" to use "+req.Upstream.Name, "ask an operator for access")
}

func (d *Authorized) denyByPolicy(view raftfsm.View, query policy.Request) error {
	reason := NotAllowed(d.req, query.Action, query.Upstream+"/"+query.Item) + ": " + d.decision.ReasonForCaller(query)
	if d.decision.EarlierCall() != nil {
		return d.denyAfterEarlierCall(reason)
	}
	if d.decision.IsToolOff(view, query) { // no permit would help, so the caller is not sent to ask for one
		return d.Deny(reason+": the tool is switched off for everyone", "do without this tool until an operator switches it on again")
	}
	advice := "ask an operator to change the policy"
	if d.decision.GroupsUnknown != "" || d.decision.UnknownFact != "" {
		if err := d.checkGroupsExpired(); err != nil {
			return err
		}
		return d.Deny(reason, unknownFactsAdvice)
	}
	if d.decision.SuggestedPolicy != "" {
		advice = adviseOnMissingPermit(query, d.decision)
	}
	if d.decision.IsCorrectable() {
		advice = "correct the arguments, or " + advice
	}
	return d.denyAccess(reason, advice)
}

// adviseOnMissingPermit quotes Cedar only for custom methods, which no plain rule can permit.
func adviseOnMissingPermit(query policy.Request, decision policy.Decision) string {
	item := query.Upstream + "/" + query.Item
	switch query.Action {
	case "tools/call":
	case "prompts/get":
		item = "the prompt " + item
	case "resources/read":
		item = "the resource " + item
	default:
		return "ask an operator for a policy such as: " + decision.SuggestedPolicy
	}
	return "ask an operator to give " + decision.WhoLacksPermit(query) + " access to " + item
}

// NotAllowed returns the first sentence of a denial, such as "MyAgent is not allowed to call the tool crm/delete".
func NotAllowed(req *pipeline.Request, action, item string) string {
	verb := "use " + action + " at"
	switch action {
	case "tools/call":
		verb = "call the tool"
	case "prompts/get":
		verb = "get the prompt"
	case "resources/read":
		verb = "read the resource"
	}
	who := req.Caller.Agent.Name
	if req.Caller.IsUsersApp() {
		who = "the user"
	}
	return who + " is not allowed to " + verb + " " + pipeline.Truncate(item, maxRecordedText)
}

// Deny audits a refusal and returns its error.
func (d *Authorized) Deny(reason, advice string) error {
	req := d.req
	policies := d.authority.cfg.Policies
	d.recordDenial(mcp.CodeDenied, reason)
	isRoutedByPrefix := req.Prefixed && !req.IsAggregate()
	if isRoutedByPrefix && !policies.MayUse(req, req.Upstream) && policies.UnknownFacts(req, req.Upstream) == "" && !d.isInCatalogue() {
		hidden := pipeline.NoUpstream(req.Upstream.Name) // /mcp does not reveal upstreams that the caller may not use
		hidden.Status = pipeline.Denied
		return hidden
	}
	return pipeline.Failure(pipeline.Denied, mcp.CodeDenied, reason, advice)
}

// stopReason returns a message about the emergency stop that blocks an upstream, or "" if there is none.
func stopReason(view raftfsm.View, u *raftfsm.Upstream) string {
	switch kind, _ := view.Stopped(u.Name); kind {
	case raftfsm.RevokeEverything:
		return "an operator has stopped the use of all servers"
	case raftfsm.RevokeUpstream:
		return "an operator has stopped the use of server " + u.Name
	}
	return ""
}

// tokenRestriction returns the reason why the caller's token is not valid for an upstream, whatever the policies say, or "".
func tokenRestriction(req *pipeline.Request, u *raftfsm.Upstream) string {
	switch caller := &req.Caller; {
	case u.Name != "" && len(caller.Upstreams) > 0 && !slices.Contains(caller.Upstreams, u.Name):
		return "this gateway token is not valid for " + u.Name
	case u.ActAsUser && caller.User == nil:
		return u.Name + " is for agents that act for a user, but this token has no user"
	}
	return ""
}

// checkScope asks the client for a new OAuth token if its token lacks the scope for this method. The challenge also lists the token's
// present scopes, so that the new token keeps them (MCP, basic/authorization, Scope Challenge Handling).
func (d *Authorized) checkScope() error {
	caller := &d.req.Caller
	needed := missingScope(caller, d.req.Message)
	if needed == "" {
		return nil
	}
	d.recordDenial(mcp.CodeDenied, "the token lacks the scope "+needed)
	e := pipeline.Problem(http.StatusForbidden, "insufficient_scope", "the token lacks the scope "+needed+": sign in again and agree to it")
	e.Challenge = &pipeline.Challenge{Error: "insufficient_scope", Scopes: append(slices.Clone(caller.Scopes), needed)}
	return e
}

// LacksScope reports whether Authorize will ask the client for a token with more scopes.
func LacksScope(req *pipeline.Request) bool { return missingScope(&req.Caller, req.Message) != "" }

// missingScope returns the scope that a message needs and the caller's token lacks, or "".
func missingScope(caller *identity.Caller, m *mcp.Message) string {
	if !caller.Scoped || m == nil {
		return ""
	}
	kind, _, _ := strings.Cut(m.Method, "/")
	switch {
	case kind == "skills", kind == "completion" && m.Ref.Type == "ref/resource":
		kind = "resources"
	case kind == "completion":
		kind = "prompts"
	}
	needed := "mcp:" + kind
	if !slices.Contains(authserver.Scopes(), needed) || slices.Contains(caller.Scopes, needed) {
		return ""
	}
	return needed
}

// IsKnownMethod reports whether the message's method exists in the client's MCP version and the gateway knows how to authorize it. Other
// methods are not forwarded.
func IsKnownMethod(view raftfsm.View, req *pipeline.Request) bool {
	switch req.Message.Method {
	case "tools/call", "prompts/get", "resources/read", "completion/complete", "tools/list", "prompts/list", "resources/list",
		"resources/templates/list", "notifications/cancelled", "notifications/progress":
		return true
	case "server/discover", "subscriptions/listen", "skills/list", "skills/get":
		return req.Modern
	case "initialize", "ping", "logging/setLevel", "notifications/initialized", "notifications/roots/list_changed", "resources/subscribe",
		"resources/unsubscribe":
		return !req.Modern
	}
	return req.IsTaskRequest() || slices.Contains(ExtraMethods(view, req.Upstream), req.Message.Method)
}

// ExtraMethods returns the extension methods that Cluster.spec.methods forwards to an upstream.
func ExtraMethods(view raftfsm.View, u *raftfsm.Upstream) []string {
	if settings, ok := view.Settings(); ok && u != nil {
		return settings.Methods[u.Name]
	}
	return nil
}

func unknownMethod(req *pipeline.Request) error {
	e := pipeline.Invalid(mcp.CodeMethodNotFound, "this gateway does not know the method, and forwards only what it can authorize")
	if req.Modern {
		e.HTTPStatus = http.StatusNotFound
	} else {
		e.Advice = "use a method of the session's protocol version"
	}
	return e
}

// checkPin refuses a tool call if the upstream has spec.pin set and the tool's current definition is not approved.
func (d *Authorized) checkPin(view raftfsm.View) error {
	u := d.req.Upstream
	if !u.Pin || !d.req.Is("tools/call") {
		return nil
	}
	name := d.req.Message.Name
	stored, known := view.ToolRecord(u.Name, name)
	known = known && stored.HasDefinition()
	switch {
	case !known && AdmitsUnrecordedTools(view, u):
		return nil
	case !known && hasTooManyTools(view, u):
		reason := fmt.Sprintf("server %s has more than %d tools, so changes to this one cannot be detected", u.Name, raftfsm.MaxTools)
		return d.Deny(reason, "ask an operator of this gateway")
	case !known, stored.IsNew():
		return d.Deny("tool "+name+" is not among the approved tools of "+u.Name, reviewAdvice)
	}
	// This node may have seen a changed definition that the replicated state does not show yet. That sighting counts until it has been
	// reported and the state has a newer record. A sighting can only block a tool, and never unblock it: the report of a return to the
	// approved definition can be lost, while the upstream switches to the changed one again.
	seen, ok := d.authority.cfg.Tools.Latest(u, name)
	hasSeenChange := ok && !bytes.Equal(seen.Digest[:], stored.Approved) &&
		(seen.ListedAt >= stored.ModifyIndex || d.authority.cfg.IsToolPending(u.Name, name))
	if stored.Changed() || hasSeenChange {
		return d.Deny("the definition of tool "+name+" has changed since it was approved", reviewAdvice)
	}
	return nil
}

// AdmitsUnrecordedTools reports whether a pinned upstream serves a tool that the replicated state lacks, because its first definition will
// count as approved.
func AdmitsUnrecordedTools(view raftfsm.View, u *raftfsm.Upstream) bool {
	return !view.IsPinClosed(u.Name) && !hasTooManyTools(view, u)
}

// hasTooManyTools reports whether the replicated state holds the maximum number of tools for an upstream. Changes to further tools cannot
// be detected.
func hasTooManyTools(view raftfsm.View, u *raftfsm.Upstream) bool {
	return view.CountDefinitions(u.Name) >= raftfsm.MaxTools
}
