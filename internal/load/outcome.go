package load

import (
	"net/http"
	"sync"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"

	"github.com/sallyport-gateway/sallyport/internal/mcp/timing"
)

// Second holds the counts for one second of a run.
type Second struct {
	At       time.Duration `json:"at"`
	Requests int64         `json:"requests"`
	Failures int64         `json:"failures"`
	// Slowest is the highest latency among the requests that ended in this second.
	Slowest time.Duration `json:"slowest"`
}

// Outcome is the result of running a Plan.
type Outcome struct {
	Requests int64
	// Took lasts until the end of the load or the last success, whichever is later, so that a hanging request does not lower the rate.
	Took time.Duration
	// Latency holds request latencies in microseconds. With a Rate, they count from each request's scheduled start, which includes queueing
	// and so avoids coordinated omission.
	Latency *hdrhistogram.Histogram
	// Failures counts failed requests by class, and Examples holds one message per class. Latency excludes them.
	Failures map[string]int64
	Examples map[string]string
	// Late counts the requests that started more than a millisecond behind schedule.
	Late int64
	// Unsent counts the requests that were due under a Rate, but found no free worker before the end. Requests excludes them.
	Unsent  int64
	Seconds []Second
}

// Failed returns the total number of failed requests.
func (o *Outcome) Failed() (n int64) {
	for _, some := range o.Failures {
		n += some
	}
	return n
}

const slowestRecorded = int64(10 * time.Minute / time.Microsecond)

// NewHistogram returns an empty histogram for latencies in microseconds.
func NewHistogram() *hdrhistogram.Histogram { return hdrhistogram.New(1, slowestRecorded, 3) }

func record(h *hdrhistogram.Histogram, d time.Duration) {
	_ = h.RecordValue(min(max(d.Microseconds(), 1), slowestRecorded)) // cannot fail, since the value is clamped
}

// tally collects the measurements of all workers.
type tally struct {
	mu          sync.Mutex
	outcome     Outcome
	second      Second
	lastSuccess time.Time
}

// add counts a request that has just ended.
func (t *tally) add(due time.Time, isLate bool, err error) {
	now := time.Now()
	t.mu.Lock()
	defer t.mu.Unlock()
	t.outcome.Requests++
	t.second.Requests++
	if isLate {
		t.outcome.Late++
	}
	if err != nil {
		class := Classify(err)
		t.outcome.Failures[class]++
		t.outcome.Examples[class] = err.Error()
		t.second.Failures++
		return
	}
	record(t.outcome.Latency, now.Sub(due))
	t.second.Slowest = max(t.second.Slowest, now.Sub(due))
	t.lastSuccess = now
}

// endSecond returns the counts since its last call.
func (t *tally) endSecond(at time.Duration) Second {
	t.mu.Lock()
	defer t.mu.Unlock()
	ended := t.second
	ended.At = at
	t.outcome.Seconds = append(t.outcome.Seconds, ended)
	t.second = Second{}
	return ended
}

// Timings collects the two parts of each timing.Split, in microseconds. Read them only after the run.
type Timings struct {
	mu              sync.Mutex
	Gateway, Server *hdrhistogram.Histogram
}

// NewTimings returns empty Timings.
func NewTimings() *Timings { return &Timings{Gateway: NewHistogram(), Server: NewHistogram()} }

func (t *Timings) add(trailer http.Header) {
	split, ok := timing.Parse(trailer.Get(timing.Trailer))
	if !ok {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	record(t.Gateway, split.Gateway)
	record(t.Server, split.Server)
}
