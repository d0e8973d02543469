package credential

import (
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/health"
	"github.com/sallyport-gateway/sallyport/node/credential/availability"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const (
	// failureLifetime is how long a recorded failure counts if no request confirms or refutes it. Its condition is unknown after that.
	failureLifetime = time.Hour
	// rejectionLifetime is how long the rejection of a user's credential counts if the user makes no further call.
	rejectionLifetime = 24 * time.Hour
)

// Health provides the conditions of upstreams, of their credentials and of their token endpoints.
type Health struct {
	m      *Manager
	calls  availability.Tracker
	scopes wantedScopes

	mu     sync.Mutex // protects census
	census userCensus
}

// NewHealth returns the Health of a Manager's upstreams.
func NewHealth(m *Manager) *Health { return &Health{m: m, scopes: newWantedScopes()} }

// CallOutcome is how a call that an upstream was permitted to receive has ended.
type CallOutcome int

// The outcomes of a call.
const (
	CallAnswered    CallOutcome = iota
	CallMayBeCached             // the call succeeded, but the gateway may have answered it by itself
	CallFailed
	CallFailedForCaller // the failure may be due to the caller's arguments or account
	CallRejected        // the upstream responded with 401 even after the credential was renewed
	CallLacksScope      // Call.Err wraps a *ScopeError
	CallInDoubt         // a failure that raises no alert however often it recurs, such as a test's or a caller's who has given up
)

// Call describes a call that has ended.
type Call struct {
	// User is empty if the agent acts for no user.
	Agent, User string
	// UsesPresentedToken is set if the caller's own token was exchanged, so that the call says nothing about the user's stored credential.
	UsesPresentedToken bool
	Outcome            CallOutcome
	// Err is the reason for CallFailed, CallFailedForCaller, CallLacksScope and CallInDoubt.
	Err error
	// IsFault is set if the failure is the upstream's own, so that administrators see even a single one.
	IsFault bool
}

// caller names who has made the call. A person is one caller through all their agents.
func (c Call) caller() string {
	if c.User != "" {
		return "user " + c.User
	}
	return "agent " + c.Agent
}

// ObserveCall records the outcome of a call.
func (h *Health) ObserveCall(u *raftfsm.Upstream, call Call) {
	user := call.User
	if call.UsesPresentedToken {
		user = ""
	}
	switch call.Outcome {
	case CallAnswered:
		h.calls.Succeeded(u, false, h.m.now())
		h.m.rejections.note(u, user, false)
	case CallMayBeCached:
		h.calls.Succeeded(u, true, h.m.now())
	case CallFailed:
		h.calls.Failed(u, call.Err, h.m.now())
	case CallFailedForCaller:
		h.calls.FailedFor(u, call.caller(), call.Err, h.m.now())
	case CallRejected:
		h.m.rejections.note(u, user, true)
		if !u.DistinguishesCallers() {
			h.calls.Doubt(u, errors.New("the server refuses the gateway with status 401"), h.m.now())
		}
	case CallInDoubt:
		h.calls.Doubt(u, call.Err, h.m.now())
	case CallLacksScope:
		if wanted, ok := errors.AsType[*ScopeError](call.Err); ok {
			h.scopes.note(h.m.store.Read(), u, wanted.Scopes)
		}
	}
	if call.IsFault {
		h.calls.Fault(u, call.Err, h.m.now())
	}
}

// SharedFailure returns why an upstream has no working credential for any caller. reason is empty if no such failure is known.
func SharedFailure(view raftfsm.View, u *raftfsm.Upstream) (reason raftfsm.FailureReason, problem string) {
	if u.SecretWithdrawn() {
		return raftfsm.FailureConfiguration, withdrawnMessage
	}
	if c, ok := view.Credential(raftfsm.CredentialID(u.Name, raftfsm.SubjectGateway)); ok && c.FailureReason != "" {
		return c.FailureReason, c.Problem
	}
	return "", ""
}

// Conditions is a source for health.Registry.Watch.
func (h *Health) Conditions() (all []health.Condition) {
	view := h.m.store.Read()
	now := h.m.now()
	census := h.countUsers(view, now)
	for u := range view.Upstreams() {
		all = append(all, h.callConditions(u, now)...)
		all = append(all, credentialConditions(view, u, census.byUpstream[u.Name], now)...)
		all = append(all, refreshConditions(view, u, census.byUpstream[u.Name].isPaused, now)...)
		all = append(all, h.m.exchanges.conditions(u, now)...)
		all = append(all, h.scopes.conditions(view, u)...)
		all = append(all, originConditions(view, u, now)...)
	}
	return append(all, census.refusals...)
}

// callConditions describes the calls to an upstream. A node outside the upstream's regions makes none, so it reports only that no node
// inside is alive.
func (h *Health) callConditions(u *raftfsm.Upstream, now time.Time) []health.Condition {
	regions := h.m.pool.regions
	if regions.CheckDial(u) == nil {
		return []health.Condition{h.calls.Condition(u, now)}
	}
	if _, err := regions.LiveMembers(u); err != nil {
		return []health.Condition{{
			Kind: health.Upstream, Subject: u.Name, State: health.Unknown, Message: err.Error(),
			Remedy: "Start a node there, or change the server's spec.regions.",
		}}
	}
	return nil
}

// Evidence returns what this node has last seen of each upstream.
func (h *Health) Evidence() map[string]health.Evidence { return h.calls.Evidence(h.m.store.Read()) }

// credentialConditions describes an upstream's credentials and token endpoint. They are derived from the replicated state, so all nodes
// agree on them.
func credentialConditions(view raftfsm.View, u *raftfsm.Upstream, users userCounts, now time.Time) (all []health.Condition) {
	add := func(kind health.Kind, subject string, state health.State, message, remedy string) {
		all = append(all, health.Condition{Kind: kind, Subject: subject, State: state, Message: message, Remedy: remedy})
	}
	list := "`sallyport credential list --server " + u.Name + "`"
	shared, stored := view.Credential(raftfsm.CredentialID(u.Name, raftfsm.SubjectGateway))
	hasToken := (stored && len(shared.Sealed) > 0) || users.usable > 0
	reason, problem := SharedFailure(view, u)
	if reason == raftfsm.FailureRejected || u.SecretWithdrawn() {
		problem = u.Name + " has no working credential: " + problem
	} else { // the tokens that were issued earlier may still work
		problem = "the last attempt to get a token for " + u.Name + " failed: " + problem
	}

	failed := conditionKind(reason)
	source := u.Source()
	var account health.Condition
	if source == raftfsm.SourceSharedAccount {
		account = SharedAccountCondition(view, u, now)
	}
	switch {
	case source == raftfsm.SourceNone, source == raftfsm.SourceAssertion && reason == "":
		return nil
	case u.SecretWithdrawn():
		add(failed, u.Name, health.Failing, problem, "Restore the secret in Vault and its entry in spec.secretPaths of the Cluster.")
	case source == raftfsm.SourceSharedAccount && (account.State == health.Failing || !hasToken || reason == ""):
		all = append(all, account)
	case source == raftfsm.SourceSharedAccount && reason == raftfsm.FailureRejected:
		add(failed, u.Name, health.Failing, problem, "Check the shared account at the server, or connect it again at "+ConnectPage(view, u.Name))
	case reason != "" && u.PerUser() && now.Sub(time.UnixMilli(shared.ModifyTime)) > failureLifetime:
		add(failed, u.Name, health.Unknown, "no token was requested in the hour since this failure: "+shared.Problem,
			remedyFor(u.Name, reason))
	case reason != "":
		add(failed, u.Name, health.Failing, problem, remedyFor(u.Name, reason))
	case stored && shared.State == raftfsm.CredentialRevoked:
		add(failed, u.Name, health.Warning, "the credential of server "+u.Name+" is revoked", remedyForRevoked(u.Name))
	case hasToken:
		add(failed, u.Name, health.OK, "", "")
	case u.PresentedToken: // such tokens are not stored, so only the upstream's own condition tells whether calls succeed
	case source == raftfsm.SourceSharedKey:
		add(failed, u.Name, health.Failing, "server "+u.Name+" has no stored credential",
			"Give it one with `sallyport set server "+u.Name+" --key HEADER`.")
	default:
		add(failed, u.Name, health.Unknown, "the gateway has not got a credential for "+u.Name+" yet", "Make a call to "+u.Name+".")
	}
	if failed != health.TokenEndpoint && !source.IsKey() && reason == "" && hasToken {
		add(health.TokenEndpoint, u.Name, health.OK, "", "")
	}

	switch {
	case users.rejected > 0:
		add(health.UserCredentials, u.Name, health.Warning,
			fmt.Sprintf("server %s rejects the credentials of %d of %d users", u.Name, users.rejected, users.usable),
			list+" names the users. Check their accounts at "+u.Name+", and have them connect again.")
	case users.withRefusedClient > 0:
		add(health.UserCredentials, u.Name, health.Warning,
			fmt.Sprintf("%d of %d users must connect %s again: its authorization server refuses the gateway's earlier client",
				users.withRefusedClient, users.usable, u.Name),
			list+" names the users. Ask them to connect again at "+ConnectPage(view, u.Name))
	case users.usable > 0 && source != raftfsm.SourceSharedAccount:
		add(health.UserCredentials, u.Name, health.OK, "", "")
	}
	if users.unrevoked > 0 {
		add(health.TokenEndpoint, u.Name+"/revocation", health.Warning,
			fmt.Sprintf("the authorization server of %s has failed to revoke %d tokens", u.Name, users.unrevoked),
			"The gateway keeps trying. "+list+" names the credentials, which you can also revoke at the authorization server.")
	}
	return all
}

// conditionKind returns the kind of condition that reports a failure to get a token.
func conditionKind(reason raftfsm.FailureReason) health.Kind {
	if reason == raftfsm.FailureUnreachable || reason == raftfsm.FailureAnswer {
		return health.TokenEndpoint
	}
	return health.Credential
}

func remedyForRevoked(upstream string) string {
	return "Set a new key or secret with `sallyport set server " + upstream + "`, apply its whole file again, or delete it."
}

func remedyFor(upstream string, reason raftfsm.FailureReason) string {
	switch reason {
	case raftfsm.FailureRejected:
		return "Set a valid credential with `sallyport set server " + upstream + "`, or ask the server's operator why it is rejected."
	case raftfsm.FailureClient:
		return "Correct credential.clientID and credential.clientSecret with `sallyport set server " + upstream + "`."
	case raftfsm.FailureScope:
		return "Change the scopes or the resource of " + upstream + ", or the client's permissions at the authorization server."
	case raftfsm.FailureUnreachable:
		return "Check the authorization server, the issuer or tokenURL of " + upstream + ", and the network of the voters."
	case raftfsm.FailureConfiguration:
		return "Set credential.issuer or credential.tokenURL with `sallyport set server " + upstream + "`."
	}
	return "Ask the operator of the authorization server about this response."
}

// userCounts counts the users' credentials of one upstream.
type userCounts struct {
	usable, rejected int
	unrevoked        int  // tokens whose revocation at the authorization server has failed
	isPaused         bool // an account is at a token endpoint that has an outage
	// withRefusedClient counts the accounts whose replaced client is refused. Only the leader, which refreshes them, knows that.
	withRefusedClient int
}

// userCensus caches the counts of all upstreams, because they take a scan of all credentials.
type userCensus struct {
	byUpstream map[string]userCounts
	refusals   []health.Condition // of identity providers
	next       time.Time          // the earliest time for another scan
}

func (h *Health) countUsers(view raftfsm.View, now time.Time) userCensus {
	const cheap, pauseFactor = 1000, 100 // a scan of more than cheap credentials takes at most a hundredth of the time
	h.mu.Lock()
	defer h.mu.Unlock()
	if now.Before(h.census.next) {
		return h.census
	}
	counts := map[string]userCounts{}
	outages := outageURLs(view)
	scanned := 0
	began := time.Now()
	for c := range view.Credentials() {
		if scanned++; c.Shared() || len(c.Sealed) == 0 || c.Aside != nil {
			continue
		}
		n := counts[c.Upstream]
		n.usable++
		n.isPaused = n.isPaused || (outages[c.TokenURL] && len(c.RefreshHash) > 0)
		if c.IsRejected() && now.Sub(time.UnixMilli(c.RejectTime)) < rejectionLifetime {
			n.rejected++
		}
		if c.Failures > 0 && h.m.refusedClients.has(clientKey{c.Issuer, c.ClientID}) && usesReplacedClient(view, c) {
			n.withRefusedClient++
		}
		counts[c.Upstream] = n
	}
	for d := range view.PendingTokenRevocations() {
		if n := counts[d.Upstream]; d.Failures > 0 {
			n.unrevoked++
			counts[d.Upstream] = n
		}
	}
	h.census = userCensus{byUpstream: counts, refusals: refusalConditions(view, now)}
	if scanned > cheap {
		h.census.next = now.Add(pauseFactor * time.Since(began))
	}
	return h.census
}
