package resources

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/sallyport-gateway/sallyport/api/auditrecord"
	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/policytext"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/route"
	"github.com/sallyport-gateway/sallyport/node/audit"
	"github.com/sallyport-gateway/sallyport/node/identity"
	"github.com/sallyport-gateway/sallyport/node/policy"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// callKey groups audited calls by the fields that determine the policy decision.
type callKey struct {
	agent, user, upstream, method, item, era string
	arguments                                string
	argumentsKnown                           bool
	workload, claims                         string // the claims are JSON
}

const (
	previewWindow           = 24 * time.Hour
	previewTimeout          = 10 * time.Second
	previewBatchSize        = 20000    // audit records fetched by one search
	maxPreviewArgumentBytes = 16 << 20 // beyond this, the arguments of further calls count as unknown
	maxPreviewChanges       = 100
)

// callPreview is the result of replaying audited calls.
type callPreview struct {
	changed    []wire.CallChange // most frequent first
	unexamined []string          // one sentence for each gap in the result
	unseen     time.Time         // set if the search timed out: earlier calls were not examined
	replayed   int
}

func (p *callPreview) skip(format string, args ...any) {
	p.unexamined = append(p.unexamined, fmt.Sprintf(format, args...))
}

// previewChange replays audited calls against a planned change, and says which of its effects that does not cover.
func (a *API) previewChange(ctx context.Context, plan *changePlan) (calls []wire.CallChange, unexamined []string, err error) {
	if len(plan.steps) == 0 {
		return nil, nil, nil
	}
	if skipped := previewRefusal(ctx); skipped != nil {
		return nil, skipped, nil
	}
	p, err := a.replayCalls(ctx, plan.before, plan.draft.Read())
	if p.replayed == 0 && len(p.unexamined) == 0 {
		p.skip("no decisions were examined, because the audit log has no calls of the last day")
	}
	var kinds []string
	for _, e := range plan.steps {
		if kind := e.Kind.PluralNoun(); hasOtherEffects(e) && !slices.Contains(kinds, kind) {
			kinds = append(kinds, kind)
		}
	}
	if p.replayed > 0 && len(kinds) > 0 {
		p.skip("only the decisions of policies were examined, not other effects of the changed %s, such as on rate limits, sign-in or results",
			strings.Join(kinds, ", "))
	}
	return p.changed, p.unexamined, err
}

// previewRefusal says why the caller may not have audited calls replayed, or returns nil.
func previewRefusal(ctx context.Context) []string {
	if !route.Security.Permits(route.Caller(ctx).Role) {
		return []string{"recorded calls were not examined: only administrators with the role " + route.RoleList(route.Security) +
			" can preview them"}
	}
	return nil
}

// hasOtherEffects reports whether an edit can affect existing calls in other ways than through the decisions of policies.
func hasOtherEffects(e *edit) bool {
	switch e.Kind {
	case manifest.KindPolicy, manifest.KindRole:
		return false
	case manifest.KindAgent, manifest.KindUpstream:
		return e.Outcome == wire.Changed
	}
	return true
}

// previewPolicies replays audited calls against the state after a change, if that writes a policy.
func (a *API) previewPolicies(ctx context.Context, plan *changePlan) (callPreview, error) {
	if skipped := previewRefusal(ctx); skipped != nil || !plan.changes(manifest.KindPolicy) {
		return callPreview{unexamined: skipped}, nil
	}
	return a.replayCalls(ctx, plan.before, plan.draft.Read())
}

// replayCalls decides the last day's audited calls in two states, and returns those whose decisions differ.
func (a *API) replayCalls(ctx context.Context, before, after raftfsm.View) (p callPreview, err error) {
	calls, err := a.recordedCalls(ctx, before, &p)
	if err != nil || len(calls) == 0 {
		return p, err
	}
	preview := a.Policies.Preview(before, after)
	times := map[wire.CallChange]int{}
	uncertain := 0
	for call, n := range calls {
		if err := ctx.Err(); err != nil {
			return p, err
		}
		p.replayed += n
		now, then := preview.Compare(a.replayRequest(before, call), a.replayRequest(after, call), call.argumentsKnown)
		if !canBeMade(before, call) {
			now = policytext.Denied
		}
		if !canBeMade(after, call) {
			then = policytext.Denied
		}
		if now == then {
			continue
		}
		key := wire.CallChange{
			Agent: call.agent, User: call.user, Workload: call.workload,
			Upstream: call.upstream, Method: call.method, Item: call.item, Now: now, Then: then,
		}
		times[key] += n
		if strings.HasPrefix(then, policytext.Depends) {
			uncertain += n
		}
	}
	for change, n := range times {
		change.Times = n
		p.changed = append(p.changed, change)
	}
	slices.SortFunc(p.changed, func(a, b wire.CallChange) int {
		return cmp.Or(b.Times-a.Times, cmp.Compare(a.Agent, b.Agent), cmp.Compare(a.User+a.Workload, b.User+b.Workload),
			cmp.Compare(a.Upstream+a.Item, b.Upstream+b.Item), cmp.Compare(a.Now+a.Then, b.Now+b.Then))
	})
	if uncertain > 0 {
		p.skip("the new decision on %s could not be examined: it depends on the time, address, headers, earlier calls, "+
			"or unrecorded or masked arguments. To keep the arguments of allowed calls, set a server's record, or the nodes' --audit-arguments",
			wire.Count(uncertain, "call"))
	}
	if more := len(p.changed) - maxPreviewChanges; more > 0 {
		p.changed = p.changed[:maxPreviewChanges]
		p.skip("only the %d most frequent changed decisions are listed: there are %d more", maxPreviewChanges, more)
	}
	return p, nil
}

// canBeMade reports whether the agent and the upstream of a call exist.
func canBeMade(v raftfsm.View, c callKey) bool {
	_, hasAgent := v.Agent(c.agent)
	_, hasUpstream := v.Upstream(c.upstream)
	return hasUpstream && (hasAgent || c.agent == raftfsm.AgentInteractive)
}

// recordedCalls counts the last day's audited calls, newest first, and notes in p which records it could not read.
func (a *API) recordedCalls(ctx context.Context, v raftfsm.View, p *callPreview) (calls map[callKey]int, err error) {
	ctx, cancel := context.WithTimeout(ctx, previewTimeout)
	defer cancel()
	calls = map[callKey]int{}
	byApproval := map[string]callKey{}
	oldest := a.Clock()
	argumentBytes := 0
	var missing audit.MissingError
	filter := audit.Filter{Kind: string(auditrecord.KindUse), Since: a.Clock().Add(-previewWindow), Limit: previewBatchSize}
	filter.ContentLimit = audit.PageContent
	for {
		var page []audit.Record
		err := a.Audit.Search(ctx, filter, func(r audit.Record) bool {
			page = append(page, r)
			// Skip completions, whose records do not say whether the item is a prompt or a resource, and the input for running calls.
			if r.Agent == "" || r.Item == "" || r.Method == "completion/complete" || r.Method == "response" {
				return true
			}
			if r.IsRefusedOutsidePolicies() {
				return true
			}
			key := callKeyOf(&r, argumentBytes < maxPreviewArgumentBytes && !redactsArguments(v, r.Upstream))
			// The records of one approval, from its request to its use, are one call. Only that of the use can have the arguments.
			if previous, isRepeat := byApproval[r.Approval]; isRepeat && previous.argumentsKnown {
				return true
			} else if isRepeat {
				calls[previous]--
				if calls[previous] == 0 {
					delete(calls, previous)
				}
			}
			if r.Approval != "" {
				byApproval[r.Approval] = key
			}
			calls[key]++
			if calls[key] == 1 {
				argumentBytes += len(key.arguments)
			}
			return true
		})
		switch {
		case errors.Is(ctx.Err(), context.DeadlineExceeded):
			p.unseen = oldest
			p.skip("not all calls were examined: the search ended after %s, without those from before %s",
				previewTimeout, oldest.UTC().Format(time.RFC3339))
		case err != nil && !errors.As(err, &missing):
			return nil, err
		case filter.IsFull(page):
			oldest = page[0].Time
			filter.Before = audit.CursorOf(page[0])
			continue
		}
		if len(missing) > 0 {
			p.skip("not all calls were examined, because %v", missing)
		}
		return calls, nil
	}
}

func callKeyOf(r *audit.Record, useArguments bool) callKey {
	key := callKey{agent: r.Agent, user: r.User, upstream: r.Upstream, method: r.Method, item: r.Item, era: r.Era}
	if r.Method == "resources/subscribe" || r.Method == "resources/unsubscribe" {
		key.method = "resources/read" // policies decide subscriptions as reads
	}
	if r.Workload != "" {
		claims, _ := json.Marshal(r.Claims) // cannot fail
		key.workload = r.Workload
		key.claims = string(claims)
	}
	key.argumentsKnown = r.ArgumentsSHA256 == auditrecord.Digest{} // the call had none
	if useArguments && len(r.Arguments) > 0 && !auditrecord.IsCut(r.Arguments) && !r.Masked {
		key.arguments = string(r.Arguments)
		key.argumentsKnown = true
	}
	return key
}

// redactsArguments reports whether the recorded arguments of calls to an upstream may differ from those that the policies saw.
func redactsArguments(v raftfsm.View, upstream string) bool {
	mayMatch := func(name string) bool { return name == upstream || strings.Contains(name, "*") }
	for r := range v.Redactions() {
		if r.Arguments && (len(r.Upstreams) == 0 || slices.ContainsFunc(r.Upstreams, mayMatch)) {
			return true
		}
	}
	return false
}

// replayRequest rebuilds the policy request of an audited call, with the attributes that its agent and user have in a state.
func (a *API) replayRequest(view raftfsm.View, c callKey) policy.Request {
	r := policy.NewRequest(view.AgentOrEmpty(c.agent), a.Clock())
	r.User = c.user
	r.Facts = identity.FactsOf(view, c.user, r.Time)
	if c.workload != "" {
		var claims map[string]string
		_ = json.Unmarshal([]byte(c.claims), &claims) // callKeyOf has encoded them
		r.Workload = identity.AssumeWorkload(view, c.agent, c.workload, claims)
	}
	r.Action = c.method
	r.Upstream = c.upstream
	r.Item = c.item
	r.Era = c.era
	if c.arguments != "" {
		r.Arguments = []byte(c.arguments)
	}
	return r
}
