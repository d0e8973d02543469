package authserver

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/health"
)

// failureNotice is for how long a failed fetch is reported, unless a later one succeeds. Only requests cause fetches, so it exceeds the
// usual time between two refreshes.
const failureNotice = 15 * time.Minute

// Conditions reports the clients in use whose metadata or keys cannot be fetched. Any user can allow an app of their own, so all clients
// share one condition, which creates no metric series for them, and which is only a warning.
func (s *Server) Conditions() []health.Condition {
	view := s.store.Read()
	now := s.now()
	var withoutCopy, withCopy []string
	for key, doc := range s.documents.failuresSince(now.Add(-failureNotice)) {
		switch end := doc.fetched.Add(maxCopyAge(view, key.client)); {
		case !inUse(view, key.client):
		case now.Before(end):
			withCopy = append(withCopy, fmt.Sprintf("the last good copy of a client's document is used until %s (%v)",
				end.UTC().Format(time.RFC3339), doc.err))
		default:
			withoutCopy = append(withoutCopy, fmt.Sprintf("a client can neither sign in nor refresh its tokens (%v)", doc.err))
		}
	}
	slices.Sort(withoutCopy)
	slices.Sort(withCopy)
	problems := slices.Concat(withoutCopy, withCopy) // the registry cuts a long message, so the worst come first
	if len(problems) == 0 {
		return nil
	}
	return []health.Condition{{
		Kind: health.ClientMetadata, State: health.Warning, Message: strings.Join(problems, "; "),
		Remedy: "Fetch that address from this node's machine. If the site blocks the machine, ask the app's vendor to admit it, " +
			"or give the voters another outbound address. If the app no longer exists, revoke its access.",
	}}
}

// failuresSince returns the entries of the pool inUse whose latest fetch failed after start.
func (d *documentCache) failuresSince(start time.Time) map[documentKey]document {
	failures := map[documentKey]document{}
	d.inUse.cache.DeleteFunc(func(key documentKey, doc document) bool { // the visit also frees expired entries
		if doc.err != nil && doc.attempted.After(start) {
			failures[key] = doc
		}
		return false
	})
	return failures
}
