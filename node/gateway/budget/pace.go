package budget

import (
	"errors"
	"sync"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/task"
)

const (
	// A transfer is too slow when it has fallen maxLag behind minRate, which is in bytes per second.
	minRate = 32 << 10
	maxLag  = 10 * time.Second

	paceInterval = 500 * time.Millisecond
)

// ErrTooSlow ends a transfer that a Pace has interrupted.
var ErrTooSlow = errors.New("a large message was transferred at less than 32 KiB/s while other calls were waiting for its memory")

// Pace watches the reads or writes of one transfer, and interrupts it if it is too slow while its memory is needed. Only the time between
// Begin and End counts, so waiting for the budget, a tool or a check does not.
type Pace struct {
	payer     Payer
	interrupt func()

	mu        sync.Mutex // protects the following, and is held during interrupt
	timer     *time.Timer
	isArmed   bool
	began     time.Time // zero between operations
	lag       time.Duration
	isCharged bool
	blocked   *Hold // the backlog of an operation that is not charged, once it has blocked
	err       error
}

// NewPace returns a Pace. interrupt must make the present operation fail. It is called only between Begin and the return of End.
func (p Payer) NewPace(interrupt func()) *Pace { return &Pace{payer: p, interrupt: interrupt} }

// Begin precedes a read or a write. isCharged says whether a Reader has accounted for the message. If none has, as with the small events
// of a stream, the operation joins the backlog when it blocks, because the following events then pile up.
func (p *Pace) Begin(isCharged bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.began, p.isCharged = time.Now(), isCharged
	switch {
	case p.timer == nil:
		p.timer = task.AfterFunc(paceInterval, p.check)
	case !p.isArmed:
		p.timer.Reset(paceInterval)
	}
	p.isArmed = true
}

// End follows an operation that has transferred n bytes. It returns an error if the transfer was interrupted.
func (p *Pace) End(n int) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	earned := time.Duration(n) * time.Second / minRate
	p.lag = min(max(p.lag+time.Since(p.began)-earned, 0), maxLag)
	p.began = time.Time{}
	p.blocked.Release()
	p.blocked = nil
	return p.err
}

// Stop frees the timer, which would keep the call's memory reachable for a moment. It does nothing if p is nil.
func (p *Pace) Stop() {
	if p == nil {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.isArmed && p.timer.Stop() {
		p.isArmed = false
	}
}

func (p *Pace) check() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.isArmed = false
	if p.began.IsZero() || p.err != nil {
		return
	}
	elapsed := time.Since(p.began)
	switch {
	case p.lag+elapsed >= maxLag && p.payer.yield():
		p.err = ErrTooSlow
	case !p.isCharged && p.blocked == nil && elapsed >= paceInterval:
		p.blocked = p.payer.NewHold()
		p.err = p.blocked.joinBacklog()
	}
	if p.err != nil {
		p.interrupt()
		return
	}
	p.isArmed = true
	p.timer.Reset(paceInterval)
}

// yield reports whether one of the caller's slow transfers must end, and counts it if so.
func (p Payer) yield() bool {
	b := p.budget
	b.mu.Lock()
	defer b.mu.Unlock()
	u := b.callers[p.caller]
	if u == nil || !b.isWantedLocked(u) {
		return false
	}
	b.shedLocked(TooSlow)
	return true
}
