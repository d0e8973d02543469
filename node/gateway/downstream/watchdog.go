package downstream

import (
	"time"

	"github.com/sallyport-gateway/sallyport/internal/task"
)

// watchdog breaks off a read or a write that takes too long. It replaces a deadline, because setting and clearing one on an HTTP/2 stream
// costs as much as a small read or write. The zero value is ready to use.
type watchdog struct {
	timer    *time.Timer
	expiring task.Background
}

type interrupter interface{ Interrupt() }

// start interrupts target after timeout, unless stop is called first. Every call must name the same target.
func (d *watchdog) start(timeout time.Duration, target interrupter) {
	d.expiring.Add(1)
	if d.timer != nil {
		d.timer.Reset(timeout)
		return
	}
	d.timer = task.AfterFunc(timeout, func() {
		defer d.expiring.Done()
		target.Interrupt()
	})
}

// stop waits for an interruption that has begun, since the response must not be touched after the handler has returned.
func (d *watchdog) stop() {
	if d.timer.Stop() {
		d.expiring.Done()
	}
	d.expiring.Wait()
}
