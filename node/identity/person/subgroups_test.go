package person

import (
	"strings"
	"testing"
)

func TestOnlyPathsHaveParentGroups(t *testing.T) {
	for groups, want := range map[string]string{
		"i#/a/b/c i#/a/d":           "i#/a i#/a/b",
		"i#/a/b i#/a":               "",
		"i#/a i#/ab/c":              "i#/ab",
		"i#CI/CD i#https://x/y i#/": "",
	} {
		if got := strings.Join(ParentGroups(strings.Fields(groups)), " "); got != want {
			t.Errorf("ParentGroups(%s) = %q, want %q", groups, got, want)
		}
	}
}
