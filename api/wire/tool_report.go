package wire

import "github.com/sallyport-gateway/sallyport/api/policytext"

// PathToolReport is the path of the report about one tool.
const PathToolReport = "/v1/tools/report"

// ToolReport joins what the gateway knows about one tool. Each part is either present, or explained in Gaps.
type ToolReport struct {
	Upstream string `json:"upstream"`
	Name     string `json:"name"`
	Off      bool   `json:"off,omitempty" doc:"The tool is switched off, or a deny rule takes it from everyone."`
	Stopped  bool   `json:"stopped,omitempty" doc:"All calls to the upstream are stopped."`
	Pinned   bool   `json:"pinned,omitempty" doc:"The upstream has spec.pin."`

	Definition *Tool          `json:"definition,omitempty"`
	Access     *AccessReport  `json:"access,omitempty" doc:"One page of the agents and users who may call the tool."`
	Usage      *Usage         `json:"usage,omitempty" doc:"The last 30 days, by agent."`
	Failures   *AuditList     `json:"failures,omitempty" doc:"The latest failed calls of the last 7 days."`
	Gaps       ToolReportGaps `json:"gaps,omitzero"`
}

// ToolReportGaps says of each absent part of a ToolReport why it is unknown, or why the caller may not read it.
type ToolReportGaps struct {
	Definition string `json:"definition,omitempty"`
	Access     string `json:"access,omitempty"`
	Usage      string `json:"usage,omitempty"`
	Failures   string `json:"failures,omitempty"`
}

// ID returns UPSTREAM/TOOL.
func (r ToolReport) ID() string { return r.Upstream + "/" + r.Name }

// DescribeDefinition explains the DefinitionLabel, and what it means for calls.
func (r ToolReport) DescribeDefinition() string {
	switch {
	case r.Definition == nil:
		return r.Gaps.Definition
	case r.Definition.Approved:
		return "It is the same as when it was first listed or last accepted. That does not show that anybody has reviewed it."
	case r.Definition.Waits != "":
		return "Calls are refused until it is reviewed, because " + r.Definition.Waits + ". " + policytext.ReviewRemedy
	case r.Pinned:
		return "Calls are refused until it is accepted, because the server's tools need review."
	}
	return "It is served without having been accepted, because the server's tools need no review."
}
