package redaction

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/theory/jsonpath"
	"github.com/theory/jsonpath/spec"
)

const (
	maxPathBytes = 512
	// maxDescents limits the descendant segments (..) in a path, since each one searches a whole subtree.
	maxDescents = 2
)

// CheckField returns an error if path is not usable as a redaction field.
func CheckField(path string) error {
	_, err := parsePath(path)
	return err
}

func parsePath(text string) (*jsonpath.Path, error) {
	if len(text) > maxPathBytes {
		return nil, fmt.Errorf("the path has more than %d bytes", maxPathBytes)
	}
	path, err := jsonpath.Parse(text)
	if err != nil {
		return nil, fmt.Errorf("the path is not JSONPath such as $.customer.ssn or $..ssn: %s", strings.TrimPrefix(err.Error(), "jsonpath: "))
	}
	segments := path.Query().Segments()
	descents := 0
	for _, s := range segments {
		if s.IsDescendant() {
			descents++
		}
	}
	switch {
	case len(segments) == 0:
		return nil, errors.New("the path selects the whole document: deny the tool with a policy instead")
	case descents > maxDescents:
		return nil, fmt.Errorf("the path uses `..` more than %d times", maxDescents)
	}
	return path, nil
}

// field is a path of a rule.
type field struct {
	rule *rule
	path *jsonpath.Path
	// first is the path's first segment, or nil if the path cannot be matched while scanning.
	first *step
	// anywhere selects every member that has one of the path's last names. It serves for JSON whose root is unknown.
	anywhere *step
}

// step is a segment that selects by name, by index from the start or by wildcard, and so can be matched while scanning.
type step struct {
	field    *field
	next     *step // nil in the last segment
	descends bool
	all      bool
	names    []string
	indexes  []int
}

func newField(r *rule, path *jsonpath.Path) *field {
	f := &field{rule: r, path: path}
	names := lastNames(path)
	f.anywhere = &step{field: f, descends: true, names: names, all: names == nil}
	var next *step
	for _, segment := range slices.Backward(path.Query().Segments()) {
		s := &step{field: f, next: next, descends: segment.IsDescendant()}
		for _, selector := range segment.Selectors() {
			switch selector := selector.(type) {
			case spec.WildcardSelector:
				s.all = true
			case spec.Name:
				s.names = append(s.names, string(selector))
			case spec.Index:
				if selector < 0 {
					return f
				}
				s.indexes = append(s.indexes, int(selector))
			default:
				return f
			}
		}
		next = s
	}
	f.first = next
	return f
}

// needsTree reports whether the path has a filter, a slice or a negative index, which depend on what comes later in a document.
func (f *field) needsTree() bool { return f.first == nil }

func (s *step) selects(name string, index int) bool {
	if index == member {
		return s.all || slices.Contains(s.names, name)
	}
	return s.all || slices.Contains(s.indexes, index)
}

// lastNames returns the member names in the path's last segment that selects only by name. nil means that the path can match any member.
func lastNames(path *jsonpath.Path) (names []string) {
	segments := path.Query().Segments()
	for i := len(segments) - 1; i >= 0 && names == nil; i-- {
		for _, selector := range segments[i].Selectors() {
			name, ok := selector.(spec.Name)
			if !ok {
				names = nil
				break
			}
			names = append(names, string(name))
		}
	}
	return names
}
