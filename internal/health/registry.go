package health

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/retry"
	"github.com/sallyport-gateway/sallyport/internal/task"
)

type key struct {
	kind    Kind
	subject string
}

type entry struct {
	Condition
	lapses  time.Time // when a notice ends; zero for other conditions
	watched bool      // the condition came from a Watch function
}

// Registry holds the conditions of one node, and logs each one that appears or clears. A nil Registry discards all reports.
type Registry struct {
	log *slog.Logger

	watching sync.Mutex // protects sources, and is held while they run, so that an older result cannot replace a newer one
	sources  []func() []Condition

	mu      sync.Mutex // protects entries
	entries map[key]entry
}

// New returns an empty registry.
func New(log *slog.Logger) *Registry { return &Registry{log: log, entries: map[key]entry{}} }

// Watch adds a function that returns current conditions, including those that are OK. It is called at each read, so it must not block or
// read the registry. A condition that it no longer returns is dropped. The registry sets Since where the function leaves it zero.
func (r *Registry) Watch(source func() []Condition) {
	if r == nil {
		return
	}
	r.watching.Lock()
	defer r.watching.Unlock()
	r.sources = append(r.sources, source)
}

// Conditions returns all conditions, including those that are OK, with the worst first.
func (r *Registry) Conditions() []Condition {
	if r == nil {
		return nil
	}
	r.watching.Lock()
	defer r.watching.Unlock()
	watched := map[key]Condition{}
	for _, source := range r.sources {
		var current []Condition
		_ = task.Try(func() { current = source() }) // the panic becomes a condition, and must not hide the others
		for _, c := range current {
			if other, ok := watched[key{c.Kind, c.Subject}]; !ok || c.State.Severity() > other.State.Severity() {
				watched[key{c.Kind, c.Subject}] = c
			}
		}
	}

	r.mu.Lock()
	defer r.mu.Unlock()
	for _, c := range watched {
		r.setLocked(entry{Condition: c, watched: true})
	}
	all := make([]Condition, 0, len(r.entries))
	for k, e := range r.entries {
		if _, current := watched[k]; e.watched && !current {
			r.removeLocked(k)
			continue
		}
		if !e.lapses.IsZero() && !time.Now().Before(e.lapses) {
			r.setLocked(entry{Condition: Condition{Kind: e.Kind, Subject: e.Subject, State: OK, Since: e.lapses.UTC()}})
		}
		all = append(all, r.entries[k].Condition)
	}
	slices.SortFunc(all, Compare)
	return all
}

// pollInterval is how accurate Since is for a watched condition that has no time of its own.
const pollInterval = 5 * time.Second

// Run reads the conditions periodically until ctx ends, so that watched conditions are logged and dated even if nobody asks for them.
func (r *Registry) Run(ctx context.Context) {
	for range retry.Poll(ctx, pollInterval) {
		r.Conditions()
		ReportJob(ctx, nil)
	}
}

func (r *Registry) setLocked(e entry) {
	k := key{e.Kind, e.Subject}
	old := r.entries[k]
	e.Message = Printable(e.Message)
	switch {
	case !e.Since.IsZero():
	case old.State == e.State:
		e.Since = old.Since
	default:
		e.Since = time.Now().UTC()
	}
	r.entries[k] = e
	switch {
	case old.State == e.State:
	case e.NeedsAttention():
		r.log.Warn("a health condition needs attention", "condition", e.Name(), "state", e.State, "message", e.Message, "remedy", e.Remedy)
	case old.NeedsAttention():
		r.log.Info("a health condition has cleared", "condition", e.Name(), "state", e.State)
	}
}

func (r *Registry) removeLocked(k key) {
	if old := r.entries[k]; old.NeedsAttention() {
		r.log.Info("a health condition has cleared", "condition", old.Name())
	}
	delete(r.entries, k)
}

// Check reports the condition of one job or dependency. It is safe for concurrent use. The zero Check discards all reports.
type Check struct {
	registry *Registry
	key
}

// Check returns the handle of a condition, which is Unknown until its first report. subject is a metric label, so it must come from the
// configuration and not from callers. Checks with the same kind and subject share one condition.
func (r *Registry) Check(kind Kind, subject string) Check {
	if r == nil {
		return Check{}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	c := Check{r, key{kind, subject}}
	if _, ok := r.entries[c.key]; !ok {
		r.setLocked(entry{Condition: Condition{
			Kind: kind, Subject: subject, State: Unknown, Message: "there is no result yet", Remedy: "Wait for the first attempt to finish.",
		}})
	}
	return c
}

// OK reports that the work succeeded.
func (c Check) OK() { c.set(OK, "", "", time.Time{}) }

// Fail reports that the work is not being done. remedy is a whole sentence that tells an operator what to do.
func (c Check) Fail(message, remedy string) { c.set(Failing, message, remedy, time.Time{}) }

// Warn reports that the work is done for now, but needs attention.
func (c Check) Warn(message, remedy string) { c.set(Warning, message, remedy, time.Time{}) }

// Unknown reports that the node cannot tell whether the work would succeed.
func (c Check) Unknown(message, remedy string) { c.set(Unknown, message, remedy, time.Time{}) }

// Notice reports a past event, such as lost records, as a warning that becomes OK after d. Any later report replaces it, so a notice needs
// a subject of its own.
func (c Check) Notice(message, remedy string, d time.Duration) {
	c.set(Warning, message, remedy, time.Now().Add(d))
}

// Report calls OK if err is nil, and otherwise Fail.
func (c Check) Report(err error, remedy string) {
	if err == nil {
		c.OK()
		return
	}
	c.Fail(err.Error(), remedy)
}

// Remove drops the condition, because the node no longer has the job or dependency. A later report adds it again.
func (c Check) Remove() {
	if c.registry == nil {
		return
	}
	c.registry.mu.Lock()
	defer c.registry.mu.Unlock()
	c.registry.removeLocked(c.key)
}

func (c Check) set(state State, message, remedy string, lapses time.Time) {
	if c.registry == nil {
		return
	}
	c.registry.mu.Lock()
	defer c.registry.mu.Unlock()
	condition := Condition{Kind: c.kind, Subject: c.subject, State: state, Message: message, Remedy: remedy}
	c.registry.setLocked(entry{Condition: condition, lapses: lapses})
}
