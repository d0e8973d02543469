package credentials

import (
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// approvedVersion returns the last approved definition of a changed tool, or nil if the tool is unchanged or no copy was stored.
func approvedVersion(t *raftfsm.Tool) *wire.ToolVersion {
	v := t.ApprovedVersion()
	if v == nil || !t.Changed() {
		return nil
	}
	return &wire.ToolVersion{Description: v.Description, InputSchema: v.InputSchema, ReadOnly: v.ReadOnly, Destructive: v.Destructive}
}
