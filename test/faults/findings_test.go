//go:build faults

package faults

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
)

// Findings collects the violations of the cluster's guarantees that a test finds, grouped by category.
type Findings struct {
	mu    sync.Mutex // mu protects the fields below.
	found map[string][]string
	total map[string]int
}

// mostFindings bounds the findings kept for each category, because one bug can show a thousand times.
const mostFindings = 20

// NewFindings returns an empty collection of violations.
func NewFindings() *Findings {
	return &Findings{found: map[string][]string{}, total: map[string]int{}}
}

// Add records a violation.
func (f *Findings) Add(sort, format string, args ...any) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.total[sort]++
	text := fmt.Sprintf(format, args...)
	if len(f.found[sort]) < mostFindings && !slices.Contains(f.found[sort], text) {
		f.found[sort] = append(f.found[sort], text)
	}
}

// All records several violations of one category.
func (f *Findings) All(sort string, texts []string) {
	for _, text := range texts {
		f.Add(sort, "%s", text)
	}
}

// Count returns the number of findings in a category.
func (f *Findings) Count(sort string) int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.total[sort]
}

// Lines formats all findings for the test log.
func (f *Findings) Lines() []string {
	f.mu.Lock()
	defer f.mu.Unlock()
	var lines []string
	for _, sort := range slices.Sorted(maps.Keys(f.found)) {
		lines = append(lines, fmt.Sprintf("%s (%d):", sort, f.total[sort]))
		for _, text := range f.found[sort] {
			lines = append(lines, "    "+text)
		}
	}
	return lines
}

// Tally is a set of named counters that is safe for concurrent use.
type Tally struct {
	mu    sync.Mutex
	count map[string]int
}

// NewTally returns an empty Tally.
func NewTally() *Tally { return &Tally{count: map[string]int{}} }

// Add increments the count for a name.
func (t *Tally) Add(name string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.count[name]++
}

// Of returns the count for a name.
func (t *Tally) Of(name string) int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.count[name]
}

// total returns the sum of all counts.
func (t *Tally) total() (n int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, count := range t.count {
		n += count
	}
	return n
}

// Lines lists the counts, the largest first, each in a line of bounded length.
func (t *Tally) Lines() []string {
	t.mu.Lock()
	defer t.mu.Unlock()
	names := slices.SortedFunc(maps.Keys(t.count), func(a, b string) int {
		return cmp.Or(cmp.Compare(t.count[b], t.count[a]), cmp.Compare(a, b))
	})
	var lines []string
	for _, name := range names {
		lines = append(lines, fmt.Sprintf("%d %.300s", t.count[name], strings.ReplaceAll(name, "\n", " ")))
	}
	return lines
}

// String formats all counters on one line.
func (t *Tally) String() string { return cmp.Or(strings.Join(t.Lines(), ", "), "none") }
