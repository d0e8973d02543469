package manifest

import (
	"cmp"
	"fmt"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// Redaction hides data in results or arguments for selected callers.
type Redaction struct {
	Envelope
	Spec RedactionSpec `json:"spec"`
}

// RedactionSpec selects the calls to redact, the data to hide and the action to take. Empty Upstreams or Tools match all of them. If both
// Agents and Groups are empty, the redaction applies to every caller.
type RedactionSpec struct {
	// Agents are the agents that the redaction covers. Without `agents` and `groups`, it covers everyone.
	Agents []string `json:"agents,omitempty" maxItems:"1024" nullable:"false"`
	// Groups are the groups of users that the redaction covers, as IDP#NAME.
	Groups []string `json:"groups,omitempty" maxItems:"1024" nullable:"false"`
	// Upstreams are the servers that the redaction covers: all by default.
	Upstreams []string `json:"upstreams,omitempty" maxItems:"1024" nullable:"false"`
	// Tools are the tools that the redaction covers, by name or pattern. The default is all tools, prompts and resources.
	Tools []string `json:"tools,omitempty" maxItems:"1024" nullable:"false"`
	// Of is the part of a call to redact.
	Of RedactionTarget `json:"of,omitempty" enum:"results,arguments" default:"results"`
	// Fields are JSONPath queries (RFC 9535), such as `$.customer.ssn` or `$..ssn`. With `fields`, a result that is only plain text is
	// refused. Plain text that accompanies `structuredContent` is refused if it mentions a selected field, such as `ssn`.
	Fields []string `json:"fields,omitempty" maxItems:"1024" nullable:"false"`
	// Classes are built-in patterns. The gateway searches strings, JSON keys, numbers, and JSON nested in strings up to three levels deep.
	Classes []string `json:"classes,omitempty" maxItems:"64" enum:"secret,card,email,iban,national-id,phone" nullable:"false"`
	// Patterns are additional patterns.
	Patterns []RedactionPattern `json:"patterns,omitempty" maxItems:"256" nullable:"false"`
	// Action is what happens to matching data.
	Action raftfsm.RedactionAction `json:"action,omitempty" enum:"hash,mask,remove,refuse" default:"mask"`
}

// RedactionPattern is a named regular expression that matches data to hide.
type RedactionPattern struct {
	// Name is the label that replaces a match.
	Name string `json:"name" maxLength:"63"`
	// Expression is a regular expression (RE2).
	Expression string `json:"expression" maxLength:"512"`
}

// RedactionTarget is the part of a call that a redaction or a check examines.
type RedactionTarget string

// The values of RedactionSpec.Of and CheckSpec.Of.
const (
	TargetResults   RedactionTarget = "results"
	TargetArguments RedactionTarget = "arguments"
)

func (*Redaction) secrets() map[string]value { return nil }

// Validate implements Resource. It does not compile the fields and patterns: package redaction does that.
func (r *Redaction) Validate() Problems {
	var p Problems
	r.validate(KindRedaction, r.Spec, &p)
	s := &r.Spec
	validateSelection(s.Agents, s.Groups, s.Upstreams, s.Tools, &p)
	if len(s.Fields)+len(s.Classes)+len(s.Patterns) == 0 {
		p.add("/spec", "hides nothing: give fields such as $.customer.ssn, classes such as email, or patterns")
	}
	for i, pattern := range s.Patterns {
		if !agentName.MatchString(pattern.Name) {
			p.add(
				fmt.Sprintf("/spec/patterns/%d/name", i), "%q is not a valid name: begin with a letter and use at most 63 letters, digits and hyphens",
				pattern.Name,
			)
		}
	}
	return p
}

// validateSelection validates the fields by which redactions and checks select calls.
func validateSelection(agents, groups, upstreams, tools []string, p *Problems) {
	checkNames("/spec/agents", agents, p, agentNameProblem)
	checkNames("/spec/groups", groups, p, qualifiedNameProblem)
	checkNames("/spec/upstreams", upstreams, p, func(name string) string {
		if !upstreamName.MatchString(name) {
			return "is not a valid server name"
		}
		return ""
	})
	checkNames("/spec/tools", tools, p, func(name string) string {
		if name == "" {
			return "is not a valid tool name"
		}
		return ""
	})
}

// Record converts the document to its stored form, without timestamps.
func (r *Redaction) Record() raftfsm.Redaction {
	s := &r.Spec
	out := raftfsm.Redaction{
		Name: r.Metadata.Name, Labels: r.Metadata.Labels, Description: r.Metadata.Description,
		Agents: s.Agents, Groups: s.Groups, Upstreams: s.Upstreams, Tools: s.Tools,
		Arguments: s.Of == TargetArguments, Fields: s.Fields, Classes: s.Classes, Action: s.Action,
	}
	out.Action = cmp.Or(out.Action, raftfsm.RedactionMask)
	for _, pattern := range s.Patterns {
		out.Patterns = append(out.Patterns, raftfsm.RedactionPattern(pattern))
	}
	return out
}

// RedactionOf converts a stored redaction to a document.
func RedactionOf(r *raftfsm.Redaction) *Redaction {
	s := RedactionSpec{
		Agents: r.Agents, Groups: r.Groups, Upstreams: r.Upstreams, Tools: r.Tools, Of: TargetResults, Fields: r.Fields, Classes: r.Classes,
		Action: r.Action,
	}
	if r.Arguments {
		s.Of = TargetArguments
	}
	for _, pattern := range r.Patterns {
		s.Patterns = append(s.Patterns, RedactionPattern(pattern))
	}
	return &Redaction{Envelope: envelope(KindRedaction, r.Name, r.Description, r.Labels, r.Meta), Spec: s}
}
