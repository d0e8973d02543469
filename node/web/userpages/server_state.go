package userpages

import (
	"context"
	"sync"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/health"
)

const (
	// stateLifetime is short, because a person whose call has just failed must not read that the server works.
	stateLifetime = 5 * time.Second
	// surveyTimeout keeps a silent node from holding up the catalogue.
	surveyTimeout = 2 * time.Second
)

// badge is a state in a few words. Class selects the colour of its dot in the style sheet, and is empty for green.
type badge struct{ Text, Class string }

// serverStates caches the states of all upstreams for all users, because a survey asks every node.
type serverStates struct {
	survey func(context.Context) map[string]health.State

	mu     sync.Mutex // protects the following, and is held during a survey so that only one runs
	states map[string]health.State
	expiry time.Time
}

func (s *serverStates) get(ctx context.Context, now time.Time) map[string]health.State {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !now.Before(s.expiry) {
		// Other users get this result too, so it must not depend on whether this browser stays.
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), surveyTimeout)
		defer cancel()
		s.states = s.survey(ctx)
		s.expiry = now.Add(stateLifetime)
	}
	return s.states
}

// addStates sets the state of each server that the user may use.
func (c *Handler) addStates(ctx context.Context, entries []entry) {
	states := c.states.get(ctx, c.now())
	view := c.store.Read()
	for i, e := range entries {
		if e.IsUsable && !e.IsToolset {
			_, isStopped := view.Stopped(e.Name)
			entries[i].State = new(serverBadge(states[e.Name], isStopped))
		}
	}
}

func serverBadge(state health.State, isStopped bool) badge {
	switch {
	case isStopped:
		return badge{"stopped", "bad"}
	case state == health.OK:
		return badge{Text: "working"}
	case state == health.Warning:
		return badge{"has failed recently", "warn"}
	case state == health.Failing:
		return badge{"not working", "bad"}
	}
	return badge{"state unknown", "unknown"}
}
