package catalog

import (
	"maps"
	"strings"
	"sync"
	"time"
)

// Moment is a point in time on one node. Changes.Now never returns the same one twice, so a list is always either before or after a change.
// The zero Moment is before all others.
type Moment time.Duration

// Add returns the moment after a duration.
func (m Moment) Add(d time.Duration) Moment { return m + Moment(d) }

// Sub returns the time that has passed since an earlier moment.
func (m Moment) Sub(earlier Moment) time.Duration { return time.Duration(m - earlier) }

// Changes records when upstreams last announced changes of their lists, to whichever caller. That ends the ttlMs of all those lists.
type Changes struct {
	start time.Time

	mu        sync.Mutex // protects the following
	last      Moment
	announced map[upstreamList]Moment
}

// upstreamList names an upstream's tools, prompts or resources.
type upstreamList struct{ upstream, list string }

// NewChanges returns Changes that know of none.
func NewChanges() *Changes {
	// The zero Moment must be older than any list that is still valid.
	return &Changes{start: time.Now().Add(-2 * MaxListTTL), announced: map[upstreamList]Moment{}}
}

// Now returns the present moment.
func (c *Changes) Now() Moment {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.nowLocked()
}

func (c *Changes) nowLocked() Moment {
	c.last = max(c.last+1, Moment(time.Since(c.start)))
	return c.last
}

// Time returns the time of a moment.
func (c *Changes) Time(m Moment) time.Time { return c.start.Add(time.Duration(m)) }

// Announce records that an upstream's tools, prompts or resources have changed, and returns the moment.
func (c *Changes) Announce(upstream, list string) Moment {
	c.mu.Lock()
	defer c.mu.Unlock()
	now := c.nowLocked()
	c.announced[upstreamList{upstream, list}] = now
	return now
}

// Announced returns when an upstream last announced a change of the list that a method returns.
func (c *Changes) Announced(upstream, method string) Moment {
	list, _, _ := strings.Cut(method, "/")
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.announced[upstreamList{upstream, list}]
}

func (c *Changes) sweep(exists func(upstream string) bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	maps.DeleteFunc(c.announced, func(key upstreamList, _ Moment) bool { return !exists(key.upstream) })
}
