package manifest

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// Claims are values of a workload's token, by name.
type Claims map[string]string

// List returns each claim as NAME=VALUE, sorted by name.
func (c Claims) List() (list []string) {
	for _, name := range slices.Sorted(maps.Keys(c)) {
		list = append(list, name+"="+c[name])
	}
	return list
}

// Add adds a claim that is written as NAME=VALUE. An empty value is an error, because it may come from an unset variable.
func (c *Claims) Add(text string) error {
	name, value, _ := strings.Cut(text, "=")
	name, value = strings.TrimSpace(name), strings.TrimSpace(value)
	if name == "" || value == "" {
		return fmt.Errorf("%q lacks a name or a value: write NAME=VALUE", text)
	}
	if _, isRepeated := (*c)[name]; isRepeated {
		return fmt.Errorf("%s is given twice, but can have only one value: give access once for each, or write a restriction in Cedar", name)
	}
	if *c == nil {
		*c = Claims{}
	}
	(*c)[name] = value
	return nil
}

// RefProblem says why a condition on these claims may match another ref than its author means, or returns "".
func (c Claims) RefProblem() string {
	ref := c["ref"]
	if ref == "" || strings.HasPrefix(ref, "refs/") || c["ref_type"] != "" {
		return ""
	}
	return fmt.Sprintf("the ref %q never matches at GitHub, and at GitLab also matches a tag of that name: write %q for GitHub, or add "+
		"the claim ref_type, with the value branch, for GitLab", ref, "refs/heads/"+ref)
}

// ClaimValueProblem says why a value is probably no claim's, or returns "".
func ClaimValueProblem(value string) string {
	if !strings.Contains(value, "*") {
		return ""
	}
	return "has a star, but claims are compared exactly: write each value out"
}
