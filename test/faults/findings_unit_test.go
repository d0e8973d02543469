//go:build faults

package faults

import (
	"strings"
	"testing"
)

func TestViolationReportGroupsByCategoryAndLimitsTheLinesOfEach(t *testing.T) {
	f := NewFindings()
	if lines := f.Lines(); len(lines) > 0 {
		t.Errorf("findings = %q, want none", lines)
	}
	for range 3 {
		f.Add("b", "%s", "the same")
	}
	for i := range 2 * mostFindings {
		f.Add("a", "%d", i)
	}
	f.All("b", []string{"another"})
	lines := f.Lines()
	if len(lines) != 1+mostFindings+1+2 || lines[0] != "a (40):" || lines[mostFindings+1] != "b (4):" ||
		strings.TrimSpace(lines[mostFindings+3]) != "another" {
		t.Errorf("got %q, want a bounded list of the 40 findings of a, and then those of b", lines)
	}
	if f.Count("b") != 4 || f.Count("c") != 0 {
		t.Errorf("counts of b and c = %d, %d, want 4, 0", f.Count("b"), f.Count("c"))
	}
}

func TestTallyCountsByName(t *testing.T) {
	tally := NewTally()
	if tally.String() != "none" {
		t.Errorf("empty tally = %q, want \"none\"", tally.String())
	}
	for _, name := range []string{"x", "two\nlines", "y", "x"} {
		tally.Add(name)
	}
	if got := tally.String(); got != "2 x, 1 two lines, 1 y" || tally.Of("x") != 2 || tally.Of("z") != 0 {
		t.Errorf("tally = %q, want \"2 x, 1 two lines, 1 y\" with matching counts", got)
	}
}
