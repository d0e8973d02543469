package people

import (
	"net/http"
	"time"
)

func (w *world) rotateKeys(step) bool {
	r := w.admin("keys/rotate", object{})
	// Status 409 is acceptable, because the previous key rotation may not have finished yet.
	return r.Code == http.StatusConflict || r.expect(true)
}

func (w *world) restart(step) bool {
	w.stop()
	w.start()
	return true
}

// passMinute lets a minute pass if a person has just been revoked, because the gateway refuses the identity provider's tokens that are
// issued in the minute after a revocation.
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
	// The step is skipped if sign-ins have refresh tokens, because the stopped node would miss their hourly refreshes.
	if w.offline {
		return false
	}
	w.stop()
	time.Sleep(must(time.ParseDuration(s.arguments["hours"] + "h")))
	w.start()
	time.Sleep(time.Minute + time.Second) // Wait for the node's cleanup of expired accounts and users, which runs once a minute.
	return true
}
