package main

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
)

// failureCounts counts the failures of editors by their text.
type failureCounts struct {
	mu       sync.Mutex // protects the following
	failures map[string]int
}

// noteFailure counts err, unless it is nil.
func (c *failureCounts) noteFailure(err error) {
	const maxKinds = 10
	if err == nil {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.failures == nil {
		c.failures = map[string]int{}
	}
	kind := err.Error()
	if c.failures[kind] == 0 && len(c.failures) >= maxKinds {
		kind = "other failures"
	}
	c.failures[kind]++
}

// verdict returns an error if there was any failure.
func (c *failureCounts) verdict() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	var problems []string
	for _, kind := range slices.Sorted(maps.Keys(c.failures)) {
		problems = append(problems, fmt.Sprintf("%d: %s", c.failures[kind], kind))
	}
	if len(problems) == 0 {
		return nil
	}
	return fmt.Errorf("%w: %s", errFailures, strings.Join(problems, "; "))
}
