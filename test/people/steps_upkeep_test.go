package people

import (
	"net/http"
	"time"
)

func (w *world) rotateKeys(step) bool {
	r := w.admin("keys/rotate", object{})
	return r.Code == http.StatusConflict || r.expect(true) // some keyrings may still be in the previous rotation
}

func (w *world) restart(step) bool {
	w.stop()
	w.start()
	return true
}

// passMinute waits until the provider's tokens are accepted again after a revocation.
func (w *world) passMinute(step) bool {
	for _, p := range w.tenant(w.issuer).people {
		if time.Since(p.revoked) < time.Minute {
			time.Sleep(time.Minute + time.Second)
			return true
		}
	}
	return false
}

// passDays advances virtual time while the node is stopped, because the node's timers would take seconds of real time for each day.
func (w *world) passDays(s step) bool {
	if w.offline { // the stopped node would miss the hourly refreshes
		return false
	}
	w.stop()
	time.Sleep(must(time.ParseDuration(s.arguments["hours"] + "h")))
	w.start()
	time.Sleep(time.Minute + time.Second) // the leader enforces deadlines once a minute
	return true
}
