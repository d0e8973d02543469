package api

import (
	"encoding/json"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// ToolVersion is an earlier definition of a tool.
type ToolVersion struct {
	Description string          `json:"description,omitempty"`
	InputSchema json.RawMessage `json:"inputSchema,omitempty"`
	ReadOnly    bool            `json:"readOnly,omitempty"`
	Destructive bool            `json:"destructive,omitempty"`
}

// approvedVersion returns the last approved definition of a changed tool, or nil if the tool is unchanged or no copy was stored.
func approvedVersion(t *raftfsm.Tool) *ToolVersion {
	v := t.ApprovedVersion()
	if v == nil || !t.Changed() {
		return nil
	}
	return &ToolVersion{Description: v.Description, InputSchema: v.InputSchema, ReadOnly: v.ReadOnly, Destructive: v.Destructive}
}
