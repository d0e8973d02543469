package permit

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/lru"
	"github.com/sallyport-gateway/sallyport/internal/retry"
	"github.com/sallyport-gateway/sallyport/node/credential/presented"
)

const (
	// The backoff doubles from minRenewalBackoff to maxRenewalBackoff. The latter is also how long a caller can go on using a withdrawn token
	// if it is the only caller, and makes only requests that were refused before.
	minRenewalBackoff, maxRenewalBackoff = 5 * time.Second, time.Minute
	// refusalMemory is how long a caller's refusals are remembered after the last.
	refusalMemory = 10 * time.Minute
	// maxRefusedRequests is the number of different refused requests at which the backoff covers all of a caller's requests. Without it,
	// a caller could rotate the token by inventing names.
	maxRefusedRequests = 8
	maxRefusedCallers  = 4096
)

// renewalBackoff stops a request that an upstream refuses with any token from replacing the token again and again.
//
// Some upstreams answer 401 when an account lacks the right to one tool, and many authorization servers invalidate an access token when
// they issue the next. An agent that loops on such a tool would thus break the calls of all who share the token. The backoff covers only
// the caller and the requests for which new tokens did not help. A 401 for any other request means that the token was probably withdrawn,
// and still replaces it at once.
type renewalBackoff struct {
	mu       sync.Mutex // makes the update of an entry atomic
	byCaller lru.Cache[refusedCaller, refusals]
}

// refusedCaller identifies one caller's use of a credential. An edit of the upstream or a new sign-in ends the backoff, because the next
// token may then have more rights.
type refusedCaller struct {
	credential, agent, user string
	upstreamIndex           uint64
	loginTime               int64
}

type refusedRequest struct{ method, item string }

// refusals describes the requests of one caller that were refused with a new token too.
type refusals struct {
	requests   []refusedRequest
	tokens     int    // how many new tokens were refused outside a backoff
	generation uint64 // that of the last of those tokens, which concurrent calls must count only once
	until      time.Time
}

func (r refusals) covers(request refusedRequest) bool {
	return len(r.requests) >= maxRefusedRequests || slices.Contains(r.requests, request)
}

func newRenewalBackoff() *renewalBackoff {
	return &renewalBackoff{byCaller: lru.New[refusedCaller, refusals](lru.Limits{Entries: maxRefusedCallers, TTL: refusalMemory})}
}

func (b *renewalBackoff) record(caller refusedCaller, request refusedRequest, generation uint64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	r, _ := b.byCaller.Get(caller)
	if !r.covers(request) {
		r.requests = append(slices.Clone(r.requests), request)
	}
	if now := time.Now(); generation != r.generation && !now.Before(r.until) {
		r.tokens++
		r.generation = generation
		if r.tokens > 1 { // a single refusal may be a passing fault of the upstream
			r.until = now.Add(retry.Delay(minRenewalBackoff, maxRenewalBackoff, r.tokens-1))
		}
	}
	b.byCaller.Put(caller, r)
}

// NoteRenewalRefused records that the upstream has refused this attempt although its credential had just been renewed.
func (t *Attempt) NoteRenewalRefused(ctx context.Context) {
	if req := t.permit.req; presented.Applies(req.Upstream, req.Caller) {
		return // no other caller shares the token, and presented.Cache paces its replacement
	}
	if t.hasLatestCredential(ctx) { // otherwise yet another renewal may have caused the refusal
		caller, request := t.refusalKeys()
		t.permit.authority.renewals.record(caller, request, t.credential.Generation)
	}
}

// IsRenewalFutile reports whether the refusal of this attempt must not replace the credential, because that has recently failed to help.
func (t *Attempt) IsRenewalFutile(ctx context.Context) bool {
	caller, request := t.refusalKeys()
	r, _ := t.permit.authority.renewals.byCaller.Get(caller)
	return time.Now().Before(r.until) && r.covers(request) && t.hasLatestCredential(ctx)
}

func (t *Attempt) hasLatestCredential(ctx context.Context) bool {
	req := t.permit.req
	latest, err := t.permit.authority.localCredential(ctx, req, req.Upstream)
	return err == nil && latest.Generation == t.credential.Generation
}

func (t *Attempt) refusalKeys() (refusedCaller, refusedRequest) {
	req := t.permit.req
	record := &t.permit.record // its texts have a bounded length
	caller := refusedCaller{credential: t.credential.ID, agent: record.Agent, user: record.User, upstreamIndex: req.Upstream.ModifyIndex}
	if user := req.Caller.User; user != nil {
		caller.loginTime = user.LoginTime
	}
	return caller, refusedRequest{record.Method, record.Item}
}
