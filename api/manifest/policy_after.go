package manifest

import (
	"strings"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/mcp/resourceuri"
	"github.com/sallyport-gateway/sallyport/internal/mcp/toolname"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// After makes a deny rule apply only if the caller has recently used one of the listed items.
type After struct {
	// Tools are the tools whose use sets off the rule, as SERVER/NAME, where `*` matches anything.
	Tools []string `json:"tools,omitempty" maxItems:"64" nullable:"false" advice:"use several rules"`
	// Prompts are the prompts whose use sets off the rule, as SERVER/NAME.
	Prompts []string `json:"prompts,omitempty" maxItems:"64" nullable:"false" advice:"use several rules"`
	// Resources are the resources whose use sets off the rule, as SERVER/URI.
	Resources []string `json:"resources,omitempty" maxItems:"64" nullable:"false" advice:"use several rules"`
	// Within is how long the rule applies after such a use, from 10s to 7d. It can apply for up to a tenth longer.
	Within Duration `json:"within"`
}

func (a *After) validate(at string, p *Problems) {
	if len(a.Tools)+len(a.Prompts)+len(a.Resources) == 0 {
		p.add(at, "names no earlier call: give tools, prompts or resources, such as hr/*")
	}
	validateItems(at, a.Tools, a.Prompts, a.Resources, p)
	switch within := time.Duration(a.Within); {
	case within == 0:
		p.add(at+"/within", "is missing: say how long the rule applies after such a call, such as 1h")
	case within < raftfsm.MinWithin || within > raftfsm.MaxWithin:
		p.add(at+"/within", "%s is not between 10s and 7d", within)
	}
}

// Record converts a, which may be nil, to its stored form.
func (a *After) Record() *raftfsm.PolicyAfter {
	if a == nil {
		return nil
	}
	return &raftfsm.PolicyAfter{
		Tools: a.Tools, Prompts: a.Prompts, Resources: a.Resources, WithinMillis: time.Duration(a.Within).Milliseconds(),
	}
}

func afterOf(r *raftfsm.PolicyAfter) *After {
	if r == nil {
		return nil
	}
	return &After{Tools: r.Tools, Prompts: r.Prompts, Resources: r.Resources, Within: Duration(r.Within())}
}

// EarlierCall is a call that a check or a test assumes the same caller to have made before.
type EarlierCall struct {
	// Tool is the tool that was called, as SERVER/TOOL.
	Tool string `json:"tool,omitempty" maxLength:"2048"`
	// Prompt is the prompt that was requested, as SERVER/PROMPT.
	Prompt string `json:"prompt,omitempty" maxLength:"2048"`
	// Resource is the resource that was read, as SERVER/URI.
	Resource string `json:"resource,omitempty" maxLength:"2048"`
	// Ago is how much earlier the call was made: just before by default.
	Ago Duration `json:"ago,omitzero"`
}

// Item returns the MCP method of the call, and its tool, prompt or resource as UPSTREAM/NAME.
func (e EarlierCall) Item() (method, id string) {
	switch {
	case e.Prompt != "":
		return "prompts/get", toolname.Canonical(e.Prompt)
	case e.Resource != "":
		return "resources/read", e.Resource
	}
	return "tools/call", toolname.Canonical(e.Tool)
}

// Validate returns the problems of the call that the JSON pointer at leads to.
func (e EarlierCall) Validate(at string) (p Problems) {
	switch _, id := e.Item(); {
	case min(len(e.Tool), 1)+min(len(e.Prompt), 1)+min(len(e.Resource), 1) != 1:
		p.add(at, "needs exactly one of tool, prompt and resource")
	case itemIDProblem(id) != "":
		p.add(at, "%q %s", id, itemIDProblem(id))
	case e.Resource == "" && toolname.IsPattern(id):
		p.add(at, "%s is a pattern: name one call", id)
	case e.Ago < 0:
		p.add(at+"/ago", "is negative: give a duration such as 5m")
	}
	return p
}

// Marks returns what the gateway would remember of the call at the time now. They have no span, so a rule applies for exactly its window.
func (e EarlierCall) Marks(now time.Time) (marks []raftfsm.CallMark) {
	method, id := e.Item()
	upstream, name, _ := strings.Cut(id, "/")
	names := []string{name}
	if e.Resource != "" {
		names = resourceuri.Parse(name).Forms()
	}
	for _, name := range names {
		item := raftfsm.MarkedItem{Upstream: upstream, Action: method, Name: name}
		marks = append(marks, raftfsm.CallMark{Item: item, Time: now.Add(-time.Duration(e.Ago)).UnixMilli()})
	}
	return marks
}
