package policy

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/go-json-experiment/json/jsontext"
	"pgregory.net/rapid"
)

// conditions generates random Cedar conditions on a tool's arguments. Each comparison reads a different argument, so that the test can
// reach every outcome by trying all combinations of values.
type conditions struct {
	*rapid.T
	values [][]string // the values to try for each argument, of which some meet its condition and some do not
}

// maxArguments limits how many tool arguments the random policies read, because the test tries 3^maxArguments combinations of their values.
const maxArguments = 5

func (c *conditions) draw(depth int) string {
	kind := rapid.IntRange(0, 5).Draw(c.T, "kind")
	if depth == 0 || kind == 0 {
		return c.simple()
	}
	one := c.draw(depth - 1)
	switch kind {
	case 1:
		return "!(" + one + ")"
	case 2:
		return "(" + one + " && " + c.draw(depth-1) + ")"
	case 3:
		return "(" + one + " || " + c.draw(depth-1) + ")"
	default:
		return "(if " + one + " then " + c.draw(depth-1) + " else " + c.draw(depth-1) + ")"
	}
}

func (c *conditions) simple() string {
	if len(c.values) == maxArguments || rapid.Bool().Draw(c.T, "known") {
		return rapid.SampledFrom([]string{`context.era == "modern"`, `context.era == "legacy"`, `principal.nothing == 1`}).Draw(c.T, "condition")
	}
	asks := rapid.SampledFrom([][]string{
		{"context.arguments has ARG", "1"},
		{"context.arguments.ARG", "true", "false"},
		{"context.arguments.ARG + 1 < 5", "1", "5"},
		{`context.arguments.ARG like "x*"`, `"x"`, `"y"`},
		{"context.arguments.ARG.k.contains(1)", `{"k":[1]}`, `{"k":[]}`},
		{"(if context.arguments.ARG then 1 else 5) < 3", "true", "false"},
		{"[1, 5].contains(context.arguments.ARG)", "5", "2"},
	}).Draw(c.T, "condition")
	c.values = append(c.values, asks[1:])
	return strings.ReplaceAll(asks[0], "ARG", fmt.Sprint("a", len(c.values)-1))
}

// arguments returns every combination of arguments that can affect a decision. Each argument may also be missing.
func (c *conditions) arguments() []string {
	all := []string{`"other":0}`}
	for i, values := range c.values {
		for _, rest := range all {
			for _, value := range values {
				all = append(all, fmt.Sprintf(`"a%d":%s,%s`, i, value, rest))
			}
		}
	}
	return all
}

// A tool must appear in the tool list if and only if the policies allow a call to it with some arguments.
func TestToolIsListedExactlyIfPoliciesAllowSomeCallToIt(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		c := &conditions{T: t}
		policies := map[string]string{}
		exact := true
		for i := range rapid.IntRange(1, 3).Draw(t, "policies") {
			effect, clauses := rapid.SampledFrom([]string{"permit", "permit", "forbid"}).Draw(t, "effect"), rapid.IntRange(1, 2).Draw(t, "clauses")
			text := effect + " (principal, action, resource)"
			for range clauses {
				text += rapid.SampledFrom([]string{" when", " unless"}).Draw(t, "clause") + " { " + c.draw(3) + " }"
			}
			policies[fmt.Sprint("p", i)] = text + ";"
			// If a forbid policy has two clauses, a tool may be listed although no call is allowed. That happens when the second clause is false,
			// so that the tool is listed, and the first fails with an error, so that calls are denied.
			exact = exact && (effect == "permit" || clauses == 1)
		}
		e, r := New(newStore(t, policies)), finance("")
		r.Era = "modern"
		listed := e.MayList(r)
		callable := slices.ContainsFunc(c.arguments(), func(arguments string) bool {
			r.Arguments = jsontext.Value("{" + arguments)
			return e.Check(r).Allowed
		})
		switch {
		case callable && !listed:
			t.Fatalf("the tool is not listed but can be called with %s under the policies %q", r.Arguments, policies)
		case listed && !callable && exact:
			t.Fatalf("the tool is listed but no arguments permit a call under the policies %q", policies)
		}
	})
}
