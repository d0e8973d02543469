package aggregate

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"hash/maphash"
	"strings"
	"time"
	"unique"

	"github.com/sallyport-gateway/sallyport/node/gateway/catalog"
	"github.com/sallyport-gateway/sallyport/node/gateway/content"
	"github.com/sallyport-gateway/sallyport/node/gateway/permit"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
	"github.com/sallyport-gateway/sallyport/node/identity/access"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// reader reads lists for one caller, under one version of the configuration.
type reader struct {
	*Aggregate
	req   *pipeline.Request
	guard *access.Guard
	view  raftfsm.View
	// capabilities are the client's, normalized.
	capabilities string
	// version is a hash of the caller's facts and of the number of edits.
	version uint64
}

// timeStep is how soon the list of a listening client follows a policy that reads the time.
const timeStep = 15 * time.Minute

// newReader returns a reader with the present configuration.
func (a *Aggregate) newReader(req *pipeline.Request, guard *access.Guard) reader {
	// Read the counter before the view. In the other order, a list filtered under old rules could get the version of a later edit.
	edits := a.edits.Load()
	r := reader{Aggregate: a, req: req.WithoutMessage(), guard: guard, capabilities: string(req.Capabilities())}
	r.req.Began = time.Now()
	r.req.Client.Capabilities = pipeline.NormalizedCapabilities([]byte(r.capabilities)) // each upstream's keys need this form
	r.req.Policies, r.view = a.filters.Policies.Decider.Current()
	r.req.Redactions = a.filters.Redactions.At(r.view)
	// An error means that the caller's access has ended, for which the guard refuses the request.
	if caller, err := a.filters.Policies.Callers.At(r.view, req.Caller); err == nil {
		r.req.Caller = caller
	}
	nextEnd := r.req.Policies.NextEnd(r.req.Began).Unix()
	key := fmt.Appendf(r.req.Caller.AppendCacheKey(nil), "%d %d %d", edits, r.req.Caller.Agent.ModifyIndex, nextEnd)
	r.version = maphash.Bytes(a.seed, key)
	return r
}

// isCurrent reports whether the reader's decisions still hold: the state is the same, no rule has ended, and no policy reads the time.
func (r reader) isCurrent() bool {
	policies := r.req.Policies
	hasSameRules := !policies.ReadsTime() && policies.NextEnd(time.Now()).Equal(policies.NextEnd(r.req.Began))
	return hasSameRules && r.state.Read().Version() == r.view.Version()
}

// stamp returns a number that changes whenever the same list of an upstream might be filtered differently.
func (r reader) stamp(u *raftfsm.Upstream) uint64 {
	if r.req.Policies.ReadsTime() {
		if _, hasClass := r.filters.Policies.ListClass(r.req, u); !hasClass {
			return r.version + uint64(r.req.Began.Truncate(timeStep).Unix())
		}
	}
	return r.version
}

// sharing says who shares the entries of an upstream with a client.
type sharing int

const (
	// byAll means all callers with the same headers and capabilities.
	byAll sharing = iota
	// byCaller means the caller's clients. The credential is the caller's own, or the list arrives filtered.
	byCaller
	// bySession means the clients that use one session at the upstream, whose list may depend on their calls.
	bySession
)

// target is an upstream as one client lists it.
type target struct {
	*raftfsm.Upstream
	isLocal bool // false if another node serves it
	sharing sharing
	visible pipeline.VisibleCaller
	source  catalog.Source
}

// isPersonal reports whether an upstream gets a credential or an assertion of the caller's own.
func isPersonal(u *raftfsm.Upstream) bool { return u.PerUser() || u.Assertion.Enabled }

func (r reader) target(u *raftfsm.Upstream) target {
	if holder := r.upstreams.HolderOf(r.req, u); holder != "" && holder != r.req.Node.ID {
		return r.targetWith(u, false, bySession)
	}
	isLocal := r.upstreams.IsLocal(u)
	hasLocalSession := isLocal && r.upstreams.HasOwnSession(r.req, u)
	hasRemoteSession := !isLocal && r.req.Client.SessionName != "" && r.isInUse(r.req, u)
	if hasLocalSession || hasRemoteSession {
		return r.targetWith(u, isLocal, bySession)
	}
	return r.sharedTarget(u, isLocal)
}

// backgroundTarget is target for a list that no client waits for, and that therefore must not displace the holder of the client's session.
func (r reader) backgroundTarget(u *raftfsm.Upstream) target {
	if holder := r.upstreams.HolderOf(r.req, u); holder != "" && r.upstreams.WouldDisplace(holder, r.req, u) {
		return r.sharedTarget(u, r.upstreams.IsLocal(u))
	}
	return r.target(u)
}

// sharedTarget returns the target of a client that has no session of its own at the upstream.
func (r reader) sharedTarget(u *raftfsm.Upstream, isLocal bool) target {
	if !isLocal || isPersonal(u) || r.req.Caller.Paused {
		return r.targetWith(u, isLocal, byCaller)
	}
	return r.targetWith(u, isLocal, byAll)
}

func (r reader) targetWith(u *raftfsm.Upstream, isLocal bool, s sharing) target {
	return target{Upstream: u, isLocal: isLocal, sharing: s, visible: r.req.VisibleCaller(u), source: r.source(u, s)}
}

func (t target) slot(method string) catalog.Slot {
	return catalog.Slot{Method: method, Upstream: t.Name, Headers: t.visible.Headers}
}

// query returns the query for a client's request that accepts a list only within its ttlMs.
func (r reader) query(t target, method string) catalog.Query {
	omitted := pipeline.PartToken | pipeline.PartDeclared
	switch t.sharing {
	case byAll:
		omitted |= pipeline.PartCaller | pipeline.PartClientSession
	case byCaller:
		omitted |= pipeline.PartClientSession
	}
	var era, workload string
	if !t.isLocal {
		era = r.req.Client.Era
		workload = r.req.Caller.Workload.CacheKey()
	}
	sharers := unique.Make(catalog.Sharers{
		Identity: r.req.Identity(t.Upstream).Without(omitted), Omitted: omitted, Era: era, Workload: workload,
		IsPaused: r.req.Caller.Paused, AssertedGroups: r.assertedGroups(t.Upstream),
	})
	return catalog.Query{
		Key: catalog.Key{Upstream: t.Name, Method: method, Sharers: sharers}, Source: t.source,
		Changed: r.catalog.Changes.Announced(t.Name, method),
	}
}

// sourceFacts is what a catalog.Source is the hash of.
type sourceFacts struct {
	upstream, revoked uint64 // log indexes
	sharing           sharing
	isPaused          bool
	assertedGroups    content.Digest

	// These describe a credential that a person provides. One that the gateway obtains by itself always belongs to the same account.
	state               raftfsm.CredentialState
	account             string
	created, generation uint64
}

func (r reader) source(u *raftfsm.Upstream, s sharing) catalog.Source {
	facts, before := r.sourceFacts(u, s)
	return catalog.Source{Present: maphash.Comparable(r.seed, facts), BeforeRefresh: maphash.Comparable(r.seed, before)}
}

// sourceFacts returns the present facts, and those from before the credential's last refresh.
func (r reader) sourceFacts(u *raftfsm.Upstream, s sharing) (facts, before sourceFacts) {
	facts = sourceFacts{upstream: u.ModifyIndex, revoked: r.lastRevocation(u), sharing: s, isPaused: r.req.Caller.Paused}
	facts.assertedGroups = r.assertedGroups(u)
	before = facts
	if c, ok := r.view.Credential(r.req.AccountCredentialID(u)); ok && (u.Source().IsKey() || u.Source().IsFromSignIn()) {
		facts.state, facts.account, facts.created = c.State, c.Account, c.CreateIndex
		facts.generation = cmp.Or(c.FirstGeneration, c.Generation)
		before = facts
		before.generation = c.SameAccountSince()
	}
	return facts, before
}

func (r reader) assertedGroups(u *raftfsm.Upstream) content.Digest {
	if !u.Assertion.Enabled {
		return content.Digest{}
	}
	return sha256.Sum256([]byte(strings.Join(r.req.Caller.Groups, "\n")))
}

// lastRevocation returns the log index at which one of the secrets that an upstream gets for the caller was last revoked.
func (r reader) lastRevocation(u *raftfsm.Upstream) (index uint64) {
	use := permit.CredentialsFor(r.req, u)
	for _, id := range []string{use.Grant, use.URL, use.Headers, use.TLS} {
		if id == "" {
			continue
		}
		if c, ok := r.view.Credential(id); ok {
			index = max(index, c.RevokedIndex)
		}
	}
	return index
}
