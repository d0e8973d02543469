package refresh

import (
	"sync"
	"time"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// endpointHistory is what the replicated state shows about one token endpoint.
type endpointHistory struct {
	accounts   int       // active credentials with a refresh token
	lastIssued time.Time // when the newest token was obtained
	// lastLost is when a refresh of another process last ended with an unknown outcome, or began with a single-use token and is still in
	// flight. The breakers have seen the refreshes of this process themselves.
	lastLost time.Time
}

// census caches the history of all token endpoints, because computing it takes a scan of all credentials.
type census struct {
	mu      sync.Mutex // protects the following
	expires time.Time
	byURL   map[string]endpointHistory
}

// expire discards the cache, for a change of leader.
func (s *census) expire() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.expires = time.Time{}
}

func (r *Refresher) historyOf(url string) endpointHistory {
	s := &r.census
	s.mu.Lock()
	defer s.mu.Unlock()
	now := time.Now()
	if now.Before(s.expires) {
		return s.byURL[url]
	}
	s.expires = now.Add(quietPeriod)
	s.byURL = map[string]endpointHistory{}
	for c := range r.Store.Read().Credentials() {
		if len(c.RefreshHash) == 0 || c.ModifyTime > now.UnixMilli() { // a time in the future comes from a node with a wrong clock
			continue
		}
		h := s.byURL[c.TokenURL]
		if c.State == raftfsm.CredentialActive {
			h.accounts++
			h.lastIssued = latest(h.lastIssued, time.UnixMilli(c.ObtainTime))
		}
		switch {
		case c.Attempt != nil && r.isOwn(c.Attempt.ID):
		case c.State == raftfsm.CredentialUncertain:
			h.lastLost = latest(h.lastLost, time.UnixMilli(c.ModifyTime))
		case c.Attempt != nil && !r.Endpoint.Profile(c).Reuse.Repeatable():
			h.lastLost = latest(h.lastLost, time.UnixMilli(c.Attempt.BeginTime))
		}
		s.byURL[c.TokenURL] = h
	}
	return s.byURL[url]
}
