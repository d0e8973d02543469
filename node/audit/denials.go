package audit

import (
	"context"
	"crypto/rand"
	"strings"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/sallyport-gateway/sallyport/api/auditrecord"
	"github.com/sallyport-gateway/sallyport/internal/health"
	"github.com/sallyport-gateway/sallyport/internal/retry"
)

// Denials rate-limits the records of denied calls, so that a caller who keeps retrying cannot fill the audit log. Each DeniedCaller gets a
// burst of records, and then one per second. Each of its users also has a small allowance of their own, because all employees share one
// agent, and an app in a loop must not hide the denials of colleagues.
type Denials struct {
	mu sync.Mutex // protects the following
	m  map[denialKey]*denialLimit
}

// denialKey names the allowance of one user or, without a user, the allowance that all users of the DeniedCaller share.
type denialKey struct {
	DeniedCaller
	user string
	// Streams and lists have allowances of their own, so that no record counts their denials together with those of calls.
	isStreamOrList bool
}

// DeniedCaller identifies a denied caller: by agent, or by the presented token if it was not accepted. All unknown callers share one
// DeniedCaller.
type DeniedCaller struct {
	Kind         auditrecord.Kind // the kind of the denial records
	Agent, Token string
	// IsOverLimit gives the calls that a limit refuses their own allowance of records. They come in floods, which would hide other denials.
	IsOverLimit bool
	// LinkTo gives the calls that end in a link to one server their own allowance. Every new user causes them, and an app repeats them for
	// as long as its user is away, which must hide neither other denials nor the links to other servers.
	LinkTo string
}

// denialLimit limits how often the denied calls of one caller are recorded.
type denialLimit struct {
	rate    *rate.Limiter
	skipped int // denials since the last recorded one
	// lastDenied is the time of the last denial that was counted here. lastUsed also covers those of the users who share the allowance.
	lastDenied, lastUsed time.Time
	// shared holds the fields in which all the skipped denials agree, for their summary.
	shared deniedRequest
}

type deniedRequest struct{ agent, user, upstream, method, item string }

const (
	denialBurst      = 200
	denialsPerSecond = 1
	// A user's own allowance is this fraction of the shared one. It fills up in the same time.
	userShare = 10
	// After this long without denials, a caller has its full burst of records again.
	denialIdleTime = denialBurst / denialsPerSecond * time.Second
	// After this long without denials, a caller's skipped denials get a summary record. Until then the next recorded denial counts them.
	summaryDelay = 2 * time.Second
)

// NewDenials returns an empty Denials.
func NewDenials() *Denials { return &Denials{m: map[denialKey]*denialLimit{}} }

// Count reports whether to record a denial. It returns the reason to record, which includes the number of denials skipped before it.
func (d *Denials) Count(who DeniedCaller, r *Record) (recordedReason string, ok bool) {
	reason, now := r.Reason, r.Time
	d.mu.Lock()
	defer d.mu.Unlock()
	isStreamOrList := who.Kind == auditrecord.KindUse && auditrecord.IsStreamOrList(r.Method)
	one := d.limitOf(denialKey{who, r.User, isStreamOrList}, now)
	isAllowed := one.rate.AllowN(now, 1)
	if !isAllowed && r.User != "" {
		isAllowed = d.limitOf(denialKey{who, "", isStreamOrList}, now).rate.AllowN(now, 1)
	}
	one.lastDenied = now
	if !isAllowed {
		request := deniedRequest{r.Agent, r.User, r.Upstream, r.Method, r.Item}
		one.skipped++
		if one.skipped > 1 && one.shared != request {
			request = deniedRequest{agent: who.Agent, user: r.User, upstream: who.LinkTo}
		}
		if isStreamOrList { // a summary without a method would count as calls
			request.method = r.Method
		}
		one.shared = request
		return "", false
	}
	if strings.HasSuffix(reason, auditrecord.SkippedSuffix) { // the caller's text must not be taken for a count
		reason += "."
	}
	if one.skipped > 0 {
		reason += "; " + auditrecord.DescribeSkipped(one.skipped)
		one.skipped = 0
	}
	return reason, true
}

// limitOf returns an allowance, and notes its use. The caller holds d.mu.
func (d *Denials) limitOf(key denialKey, now time.Time) *denialLimit {
	one, known := d.m[key]
	if !known {
		one = &denialLimit{rate: rate.NewLimiter(denialsPerSecond, denialBurst)}
		if key.user != "" {
			one.rate = rate.NewLimiter(rate.Limit(denialsPerSecond)/userShare, denialBurst/userShare)
		}
		d.m[key] = one
	}
	one.lastUsed = now
	return one
}

// Run writes the summaries of skipped denials to a log, and the remaining ones when ctx ends.
func (d *Denials) Run(ctx context.Context, l *Log) {
	health.ReportJob(ctx, nil)
	for range retry.Ticks(ctx, summaryDelay/2) {
		d.summarize(l, time.Now())
	}
	d.Flush(l)
}

// Flush writes the summaries of all skipped denials, without waiting for their callers to pause.
func (d *Denials) Flush(l *Log) { d.summarize(l, time.Now().Add(summaryDelay)) }

func (d *Denials) summarize(l *Log, now time.Time) {
	for _, r := range d.Sweep(now) {
		l.Note(r)
	}
}

// Sweep returns records that summarize the skipped denials of callers who have paused, and evicts idle callers.
func (d *Denials) Sweep(now time.Time) (summaries []Record) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for who, one := range d.m {
		if one.skipped > 0 && now.Sub(one.lastDenied) >= summaryDelay {
			s := one.shared
			summaries = append(summaries, Record{
				Time: one.lastDenied, ID: rand.Text(), Kind: who.Kind, Agent: s.agent, User: s.user, Token: who.Token,
				Upstream: s.upstream, Method: s.method, Item: s.item, Decision: auditrecord.Denied, Reason: auditrecord.DescribeSkipped(one.skipped),
			})
			one.skipped = 0
		}
		if now.Sub(one.lastUsed) >= denialIdleTime {
			delete(d.m, who)
		}
	}
	return summaries
}
