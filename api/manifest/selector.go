package manifest

import (
	"fmt"
	"slices"
	"strings"
)

// Selector filters resources by label, in kubectl's syntax: team=finance,env!=test,owner,!old.
type Selector []requirement

type requirement struct {
	key, value string
	any, not   bool
}

// ParseSelector parses a selector. An empty one matches all resources.
func ParseSelector(text string) (Selector, error) {
	var all Selector
	if text == "" {
		return nil, nil
	}
	for _, part := range strings.Split(text, ",") {
		r := requirement{}
		part, r.not = strings.CutPrefix(strings.TrimSpace(part), "!")
		key, value, equal := strings.Cut(part, "=")
		if before, differs := strings.CutSuffix(key, "!"); equal && differs {
			key, r.not = before, true
		}
		r.key = strings.TrimSpace(key)
		r.value = strings.TrimSpace(strings.TrimPrefix(value, "="))
		r.any = !equal
		if r.key == "" || strings.ContainsAny(r.key, " !()") {
			return nil, fmt.Errorf("%s is not a valid selector: write KEY=VALUE, KEY!=VALUE, KEY or !KEY, with commas between them", text)
		}
		all = append(all, r)
	}
	return all, nil
}

// Matches reports whether labels meet all requirements.
func (s Selector) Matches(labels map[string]string) bool {
	return !slices.ContainsFunc(s, func(r requirement) bool {
		value, has := labels[r.key]
		return (has && (r.any || value == r.value)) == r.not
	})
}
