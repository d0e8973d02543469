package redaction_test

import (
	"slices"
	"testing"

	"github.com/theory/jsonpath"

	"github.com/sallyport-gateway/sallyport/node/policy/redaction"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// The files reference_*_test.go are a slow but simple second implementation of redaction, which defines the right output for the tests. It
// parses a message into a tree and decodes every string. It shares only the detectors of sensitive data with the real code, and
// class_test.go tests those.

// Rules is a set of compiled redaction rules in the tests' reference implementation. It mirrors redaction.Rules.
type Rules struct {
	rules                  []*rule
	hasPaths, hasDetectors bool
}

type rule struct {
	*raftfsm.Redaction
	paths     []*jsonpath.Path
	detectors []detector
	keys      redaction.Opener
	broken    error
}

type Error = redaction.Error

func Actions() []raftfsm.RedactionAction { return redaction.Actions() }

func (r *Rules) firstFieldRule() *rule {
	return r.rules[slices.IndexFunc(r.rules, func(r *rule) bool { return len(r.paths) > 0 })]
}

// newReference compiles redactions, which must be sorted by name.
func newReference(t testing.TB, redactions []raftfsm.Redaction, known map[string]search) *Rules {
	t.Helper()
	all := new(Rules)
	for _, r := range redactions {
		c := &rule{Redaction: &r, keys: redaction.TestOpener{}}
		for _, text := range r.Fields {
			c.paths = append(c.paths, jsonpath.MustParse(text))
		}
		for _, name := range r.Classes {
			c.detectors = append(c.detectors, detector{name, known[name]})
		}
		for _, p := range r.Patterns {
			search, err := parsePattern(p.Expression)
			if err != nil {
				t.Fatal(err)
			}
			c.detectors = append(c.detectors, detector{p.Name, search})
		}
		all.rules = append(all.rules, c)
		all.hasPaths, all.hasDetectors = all.hasPaths || c.paths != nil, all.hasDetectors || c.detectors != nil
	}
	return all
}
