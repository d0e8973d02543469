package policy

import (
	"crypto/sha256"
	"encoding/binary"
	"net/netip"
	"strconv"

	"github.com/sallyport-gateway/sallyport/internal/lru"
	"github.com/sallyport-gateway/sallyport/internal/workloadclaim"
	"github.com/sallyport-gateway/sallyport/node/identity/person"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// decisionCache holds results that depend on neither arguments, headers nor time. It belongs to one compiled snapshot, so a policy change
// discards it. All callers of a node share its capacity.
type decisionCache[T bool | *plan] struct {
	cache lru.Cache[cacheKey, *cacheEntry[T]]
}

func newDecisionCache[T bool | *plan](entries int) decisionCache[T] {
	return decisionCache[T]{lru.New[cacheKey, *cacheEntry[T]](lru.Limits{Entries: entries})}
}

// The cache limits both the number and the size of its entries, because callers choose the item names.
const (
	maxDecisions    = 1 << 14
	maxListed       = 1 << 16
	maxCachedItem   = 512 // the longest tool name or URI whose decision is cached, in bytes
	maxCachedGroups = 128
)

// cacheKey names either one caller or an audience. A caller's further attributes are stored in the entry and compared on lookup. The zero
// key stands for a result that must not be cached.
type cacheKey struct {
	agent, user string
	agentIndex  uint64
	network     netip.Addr
	workload    string
	reading     uint8

	audience      string
	isInteractive bool // the audience's agent is the built-in one, which needs no permit

	era, action, upstream, item string
	hints                       Hints
	period                      int         // the number of statements that have ended
	week                        sampledWeek // set only for MayUseSoon
}

type cacheEntry[T bool | *plan] struct {
	facts  *person.Facts // nil in the entry of an audience
	result T
}

// callerKey returns the key of a result that holds for the request's caller. It is zero if the agent is not a stored one (as in
// `policy check`), or the request is too large.
func (c *compiled) callerKey(r *Request) cacheKey {
	if !r.isCacheable() || len(r.Groups) > maxCachedGroups {
		return cacheKey{}
	}
	key := c.itemKey(r)
	key.agent = r.Agent
	key.agentIndex = r.AgentIndex
	key.user = r.User
	key.reading = r.reading
	if c.reads[attrNetwork] {
		key.network = r.Network
	}
	key.workload = c.workloadKey(r.Workload)
	return key
}

// workloadKey returns a digest of what policies can read of a workload, so that the many jobs of an agent share results where they can. It
// is "" if they read nothing.
func (c *compiled) workloadKey(w *person.Workload) string {
	if w == nil || len(c.claims)+len(w.Attributes()) == 0 {
		return ""
	}
	const usualBytes = 256
	read := make([]byte, 0, usualBytes)
	add := func(text string) { read = append(binary.AppendUvarint(read, uint64(len(text))), text...) }
	add(strconv.FormatBool(w.MayPoseAsBranch()))
	add(w.Claim(workloadclaim.Event)) // a refusal names it
	for _, name := range c.claims {
		add(w.Claim(name))
	}
	for _, name := range w.Attributes() { // these differ by provider
		add(name)
		add(w.Claim(name))
	}
	sum := sha256.Sum256(read)
	return string(sum[:])
}

// audienceKey returns the key of a result that holds for the request's whole audience, or else callerKey. It suits only results that do
// not name the caller, which a Decision does.
func (c *compiled) audienceKey(r *Request) cacheKey {
	if !r.isCacheable() {
		return cacheKey{}
	}
	audience, ok := c.audienceOf(r)
	if !ok {
		return c.callerKey(r)
	}
	key := c.itemKey(r)
	key.audience = audience
	key.isInteractive = r.Agent == raftfsm.AgentInteractive
	return key
}

func (r *Request) isCacheable() bool { return r.AgentIndex != 0 && len(r.Item) <= maxCachedItem }

// itemKey returns the part of a key that does not concern the caller.
func (c *compiled) itemKey(r *Request) cacheKey {
	key := cacheKey{era: r.Era, action: r.Action, upstream: r.Upstream, item: r.Item, period: c.periodOf(r.Time)}
	if c.hintReaders != nil {
		key.hints = r.Hints
	}
	return key
}

func (k *cacheKey) isZero() bool { return k.agentIndex == 0 && k.audience == "" }

// getOrDecide returns the cached result for a request, or else that of decide, which also says whether its result may be cached.
func (d decisionCache[T]) getOrDecide(c *compiled, key cacheKey, r *Request, decide func(*query) (result T, isStable bool)) T {
	facts := r.Facts
	facts.Workload = nil // the key has it, if it matters
	if !key.isZero() {
		if known, ok := d.cache.Get(key); ok && (key.audience != "" || known.facts.HasSameReading(&facts)) {
			return known.result
		}
	}
	result, isStable := decide(c.query(*r))
	switch {
	case key.isZero() || !isStable:
	case key.audience != "":
		d.cache.Put(key, &cacheEntry[T]{result: result})
	default:
		d.cache.Put(key, &cacheEntry[T]{new(facts), result})
	}
	return result
}
