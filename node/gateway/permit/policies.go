package permit

import (
	"iter"
	"net/netip"
	"slices"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/internal/mcp/resourceuri"
	"github.com/sallyport-gateway/sallyport/node/gateway/catalog"
	"github.com/sallyport-gateway/sallyport/node/gateway/content"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
	"github.com/sallyport-gateway/sallyport/node/identity"
	"github.com/sallyport-gateway/sallyport/node/identity/access"
	"github.com/sallyport-gateway/sallyport/node/policy"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// Decider evaluates the Cedar policies.
type Decider interface {
	Current() (policy.Version, raftfsm.View)
	Check(policy.Request) policy.Decision
	MayList(policy.Request) bool
	MayUse(policy.Request) bool
	ListClass(policy.Request) (class string, ok bool)
	UnknownFacts(policy.Request) string
	ReadsHints(version policy.Version, upstream string) bool
}

// Callers looks up the current roles, groups and validity of a caller that was authenticated earlier.
type Callers interface {
	// Current returns the caller as the state describes it now, or an error if its access has ended. An expiry counts after grace.
	Current(c identity.Caller, grace time.Duration) (identity.Caller, error)
	At(raftfsm.View, identity.Caller) (identity.Caller, error)
}

// Policies answers questions about what the caller of a request may see. It writes no audit record and yields no credential.
type Policies struct {
	State   pipeline.State
	Decider Decider
	Callers Callers
	Tools   *catalog.Tools
}

// MayUse reports whether the caller may use at least one item of an upstream. Only then may the caller learn that the upstream exists.
func (p *Policies) MayUse(req *pipeline.Request, u *raftfsm.Upstream) bool {
	return stopReason(p.State.Read(), u) == "" && p.MayUseUnlessStopped(req, u)
}

// MayUseUnlessStopped is MayUse without regard to emergency stops.
func (p *Policies) MayUseUnlessStopped(req *pipeline.Request, u *raftfsm.Upstream) bool {
	return tokenRestriction(req, u) == "" && p.permitsAnything(req, u)
}

func (p *Policies) permitsAnything(req *pipeline.Request, u *raftfsm.Upstream) bool {
	return req.Admin || p.Decider.MayUse(queryFor(req, u, "", ""))
}

// MayListItem reports whether an item is shown to the caller. That is the case if the policies could allow it with some arguments. list is
// the member of the result that holds the item, such as "tools".
func (p *Policies) MayListItem(req *pipeline.Request, u *raftfsm.Upstream, list string, item content.Item) bool {
	query := queryFor(req, u, "resources/read", item.Name)
	switch {
	case !item.IsNamed:
		return false
	case req.Admin:
		return true
	case list == "tools":
		query.Action = "tools/call"
		query.Hints.IsSet = true
		query.Hints.ReadOnly = item.Tool.ReadOnly
		query.Hints.Destructive = item.Tool.Destructive
		return p.Decider.MayList(query)
	case list == "prompts":
		query.Action = "prompts/get"
		return p.Decider.MayList(query)
	}
	return resourceuri.Parse(item.Name).IsAllowed(func(form string) resourceuri.Verdict {
		query.Item = form
		if p.Decider.MayList(query) {
			return resourceuri.Allowed
		}
		return p.Decider.Check(query).Verdict()
	})
}

// ListClass returns a key that is equal for all callers to whom MayListItem shows the same items of an upstream. ok is false if the
// decisions may hold for this request alone.
func (p *Policies) ListClass(req *pipeline.Request, u *raftfsm.Upstream) (class string, ok bool) {
	class, ok = p.Decider.ListClass(queryFor(req, u, "", ""))
	return class, ok && !req.Admin
}

// MayRead reports whether the caller may read a resource according to the current policies and groups, which may have changed since a
// subscription began.
func (p *Policies) MayRead(req *pipeline.Request, u *raftfsm.Upstream, uri string) bool {
	current, err := p.Refresh(req)
	if err != nil {
		return false
	}
	_, decision := policy.CheckAllForms(p.Decider.Check, queryFor(current, u, "resources/read", uri))
	return decision.Allowed
}

// Refresh returns a copy of a long-lived request with the caller's current roles and groups, and the current policies and time.
func (p *Policies) Refresh(req *pipeline.Request) (*pipeline.Request, error) {
	return p.refreshWithin(req, 0)
}

// refreshGuarded is Refresh for work whose guard decides whether it outlives the caller's token.
func (p *Policies) refreshGuarded(req *pipeline.Request) (*pipeline.Request, error) {
	return p.refreshWithin(req, access.ExpiryGrace)
}

func (p *Policies) refreshWithin(req *pipeline.Request, grace time.Duration) (*pipeline.Request, error) {
	current := *req
	current.Began = time.Now()
	current.Policies = policy.Version{}
	if req.Admin {
		return &current, nil
	}
	var err error
	current.Caller, err = p.Callers.Current(req.Caller, grace)
	return &current, err
}

// rechecker returns the function for access.Terms.Permitted.
func (p *Policies) rechecker(req *pipeline.Request) func() (time.Time, error) {
	return func() (time.Time, error) {
		version, _ := p.Decider.Current()
		nextEnd := version.NextEnd(time.Now()) // before the check, so that a rule which ends meanwhile is not missed
		return nextEnd, p.recheck(req)
	}
}

// recheck evaluates the current policies for a stream or other long-lived request, and returns an error if they no longer allow it.
func (p *Policies) recheck(req *pipeline.Request) error {
	if req.Watch.IsOpen() { // a member that is no longer permitted leaves the watcher
		return nil
	}
	current, err := p.refreshGuarded(req)
	if err != nil {
		return err
	}
	hasItems := false
	for query := range p.queries(current) {
		hasItems = true
		if _, decision := policy.CheckAllForms(p.Decider.Check, query); !decision.Allowed {
			return access.ErrNotPermitted
		}
	}
	// End the stream if the user's sign-in has lapsed (Paused) since it began. If it had lapsed from the start, the stream does not reach the
	// upstream and only waits for a new sign-in, so it may continue.
	if (current.Caller.Paused && !req.Caller.Paused) || (!hasItems && !p.permitsAnything(current, req.Upstream)) {
		return access.ErrNotPermitted
	}
	return nil
}

// queries yields a policy query for each item that the request's message names.
func (p *Policies) queries(req *pipeline.Request) iter.Seq[policy.Request] {
	return func(yield func(policy.Request) bool) {
		m := req.Message
		u := req.Upstream
		if m == nil || req.IsConnectTool() {
			return
		}
		switch m.Method {
		case "tools/call", "prompts/get":
			query := queryFor(req, u, m.Method, m.Name)
			query.Arguments = m.Arguments
			if m.Method == "tools/call" {
				query.Hints, _ = p.hints(req, query)
			}
			yield(query)
		case "resources/read", "resources/subscribe", "resources/unsubscribe", "skills/get":
			yield(queryFor(req, u, "resources/read", m.URI))
		case "completion/complete":
			if m.Ref.Type == "ref/resource" {
				yield(queryFor(req, u, "resources/read", m.Ref.URI))
			} else {
				yield(queryFor(req, u, "prompts/get", m.Ref.Name))
			}
		case "subscriptions/listen":
			for _, uri := range m.Subscriptions {
				if !yield(queryFor(req, u, "resources/read", uri)) {
					return
				}
			}
		default:
			if m.Kind == mcp.Request && slices.Contains(ExtraMethods(p.State.Read(), u), m.Method) {
				yield(queryFor(req, u, m.Method, ""))
			}
		}
	}
}

func queryFor(req *pipeline.Request, u *raftfsm.Upstream, action, item string) policy.Request {
	caller := &req.Caller
	query := policy.NewRequest(caller.Agent, req.Began)
	query.AgentIndex = max(caller.Agent.ModifyIndex, 1)
	query.Version = req.Policies
	query.User = caller.UserID()
	query.Facts = caller.Facts
	query.Action = action
	query.Upstream = u.Name
	query.Item = item
	query.Era = req.Client.Era
	query.Headers = req.ForwardedHeaders(u)
	if address, err := netip.ParseAddrPort(req.Client.RemoteAddr); err == nil {
		query.Network = address.Addr()
	}
	return query
}
