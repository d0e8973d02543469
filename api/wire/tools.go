package wire

import (
	"encoding/json"
	"time"
)

// Tool describes an upstream's tool, as seen in the tools/list responses that passed through the gateway.
type Tool struct {
	Upstream string `json:"upstream"`
	Name     string `json:"name"`
	// Approved is false if the definition has changed since it was last approved, or if the tool is new. If the upstream has spec.pin, or if
	// Waits is set, calls to the tool are then refused.
	Approved        bool            `json:"approved"`
	New             bool            `json:"new,omitempty" doc:"The tool is new, and waits for approval."`
	Waits           string          `json:"waits,omitempty" doc:"Why the tool is refused until it is approved or a restriction is corrected."`
	ListedWithout   []string        `json:"listedWithout,omitempty" nullable:"false" doc:"Restricted tools that its first list lacked."`
	Off             bool            `json:"off,omitempty" doc:"The tool is switched off, or a deny rule takes it from everyone."`
	Digest          string          `json:"digest,omitempty" doc:"Identifies this definition in an approval."`
	ReadOnly        bool            `json:"readOnly,omitempty" doc:"The tool's own readOnlyHint."`
	Destructive     bool            `json:"destructive,omitempty"`
	Seen            time.Time       `json:"seen" doc:"When this definition was first seen."`
	Description     string          `json:"description,omitempty" doc:"Set by askTools, or with schemas=true."`
	InputSchema     json.RawMessage `json:"inputSchema,omitempty" doc:"With schemas=true, unless it is too large to be kept."`
	ApprovedVersion *ToolVersion    `json:"approvedVersion,omitempty" doc:"With schemas=true, for a changed tool of a pinned upstream."`
}

// ApproveTools names the tools whose current definitions are to be approved.
type ApproveTools struct {
	Upstream string   `json:"upstream" minLength:"1" maxLength:"63"`
	Names    []string `json:"names,omitempty" maxItems:"2000" nullable:"false" doc:"The default is all changed and new tools."`
	// Digests are the hashes of the reviewed definitions. They keep an upstream from replacing a definition between its review and its
	// approval.
	Digests   []string `json:"digests,omitempty" maxItems:"2000" nullable:"false" doc:"Approve only the definitions with these digests."`
	CloseOnly bool     `json:"closeOnly,omitempty" doc:"Only close the upstream's pin, which every approval does."`
}

// ToolVersion is an earlier definition of a tool.
type ToolVersion struct {
	Description string          `json:"description,omitempty"`
	InputSchema json.RawMessage `json:"inputSchema,omitempty"`
	ReadOnly    bool            `json:"readOnly,omitempty"`
	Destructive bool            `json:"destructive,omitempty"`
}
