package references

import (
	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/node/policy/toolset"
)

// ToolsetsAt names those of the tool sets that can contain an item of the upstream.
func ToolsetsAt(u *manifest.Upstream, sets []*manifest.Toolset) (names []string) {
	upstream := u.Record()
	for _, set := range sets {
		if toolset.Covers(new(set.Record()), &upstream) {
			names = append(names, set.Metadata.Name)
		}
	}
	return names
}

// ToolFilter returns a function that reports whether the tool set contains a tool of the upstream.
func ToolFilter(set *manifest.Toolset, u *manifest.Upstream) func(tool string) bool {
	record, upstream := set.Record(), u.Record()
	return func(tool string) bool {
		_, isIn := toolset.Find(&record, toolset.Tool, &upstream, tool)
		return isIn
	}
}
