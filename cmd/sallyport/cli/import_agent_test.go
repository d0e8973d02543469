package cli

import (
	"slices"
	"testing"
)

func TestImportGrantsAccessOnlyToUpstreamsThatThePolicyDoesNotMentionYet(t *testing.T) {
	const text = `permit (principal == Agent::"c", action, resource) when { resource in [Upstream::"a"] || resource == Tool::"b/get" };`
	if got, want := unnamedUpstreams(text, []string{"a", "ab", "b", "c"}), []string{"ab", "c"}; !slices.Equal(got, want) {
		t.Errorf("import would permit %q, want %q", got, want)
	}
}
