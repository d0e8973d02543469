package health

import (
	"fmt"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/task"
)

// panicNotice is how long a panic is a warning. It is long enough for an alert to fire and for an operator to find its cause.
const panicNotice = 24 * time.Hour

const panicRemedy = "This is a bug. Only the task that met it has failed. Report it with `sallyport doctor --bundle FILE` and the stack " +
	"that the node has logged as \"a task has panicked\"."

// WatchPanics adds the condition panic/FUNCTION for each function that has panicked recently.
func (r *Registry) WatchPanics(recorder *task.Recorder) {
	r.Watch(func() (all []Condition) {
		for _, p := range recorder.Records() {
			if time.Since(p.Latest) >= panicNotice {
				continue
			}
			message := fmt.Sprintf("%s has panicked with %s (last at %s; panics since the node started: %d)",
				p.Site, p.Reason, p.Latest.UTC().Format(time.RFC3339), p.Count)
			all = append(all, Condition{Kind: Panic, Subject: p.Site, State: Warning, Message: message, Remedy: panicRemedy})
		}
		return all
	})
}
