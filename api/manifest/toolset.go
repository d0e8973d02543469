package manifest

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/sallyport-gateway/sallyport/internal/mcp/toolname"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// Toolset is a selection of tools, prompts and resources, served at /mcp/sets/NAME. It grants no access: policies still apply.
type Toolset struct {
	Envelope
	Spec ToolsetSpec `json:"spec"`
}

// ToolsetSpec defines a tool set as the union of Include and Items.
type ToolsetSpec struct {
	// Include selects tools, prompts and resources by patterns and labels.
	Include []ToolsetChoice `json:"include,omitempty" maxItems:"1024" nullable:"false"`
	// Items are single tools, prompts and resources, which may be shown under other names and descriptions.
	Items []ToolsetItem `json:"items,omitempty" maxItems:"4096" nullable:"false"`
}

// ToolsetChoice selects items from matching upstreams. If Tools, Prompts and Resources are all empty, it selects everything.
type ToolsetChoice struct {
	// Upstream is a server's name, or a pattern in which `*` matches anything.
	Upstream string `json:"upstream,omitempty"`
	// Labels are the labels that the server must have.
	Labels map[string]string `json:"labels,omitempty" maxProperties:"64"`
	// Tools are tool names or patterns. If you write SERVER/TOOL, you may omit `upstream`.
	Tools []string `json:"tools,omitempty" maxItems:"2048" nullable:"false"`
	// Prompts are prompt names or patterns.
	Prompts []string `json:"prompts,omitempty" maxItems:"2048" nullable:"false"`
	// Resources are URIs or patterns.
	Resources []string `json:"resources,omitempty" maxItems:"2048" nullable:"false"`
}

// ToolsetItem is one tool, prompt or resource.
type ToolsetItem struct {
	// Tool is SERVER/TOOL, where `*` matches anything.
	Tool string `json:"tool,omitempty"`
	// Prompt is SERVER/PROMPT.
	Prompt string `json:"prompt,omitempty"`
	// Resource is SERVER/URI.
	Resource string `json:"resource,omitempty"`
	// Name replaces the default name SERVER__NAME. A resource keeps its URI.
	Name string `json:"name,omitempty"`
	// Description replaces the server's description.
	Description string `json:"description,omitempty"`
	// Pinned lists the tool even for agents that discover tools by searching (`tools: search`).
	Pinned bool `json:"pinned,omitzero"`
}

var shownName = regexp.MustCompile(`^[A-Za-z0-9_-]{1,44}$`)

func (*Toolset) secrets() map[string]value { return nil }

// Validate implements Resource.
func (t *Toolset) Validate() Problems {
	var p Problems
	t.validate(KindToolset, t.Spec, &p)
	if len(t.Spec.Include)+len(t.Spec.Items) == 0 {
		p.add("/spec", "is empty: give include, such as [{upstream: crm}], or items, such as [{tool: crm/get_customer}]")
	}
	for i, c := range t.Spec.Include {
		if c.Upstream == "" && len(c.Labels) == 0 && !c.namesUpstreams() {
			p.add(fmt.Sprint("/spec/include/", i), `selects no server: give upstream or labels; "*" matches all servers`)
		}
	}
	seen := map[string]bool{}
	for i, item := range t.Spec.Items {
		item.validate(fmt.Sprint("/spec/items/", i), seen, &p)
	}
	return p
}

// namesUpstreams reports whether the entry consists of tools whose names include their upstreams.
func (c ToolsetChoice) namesUpstreams() bool {
	return len(c.Tools) > 0 && len(c.Prompts)+len(c.Resources) == 0 &&
		!slices.ContainsFunc(c.Tools, func(name string) bool { _, _, ok := toolname.Split(name); return !ok })
}

func (i ToolsetItem) validate(at string, seen map[string]bool, p *Problems) {
	given := map[string]string{"tool": i.Tool, "prompt": i.Prompt, "resource": i.Resource}
	if maps.DeleteFunc(given, func(_, id string) bool { return id == "" }); len(given) != 1 {
		p.add(at, "needs exactly one of tool, prompt and resource")
		return
	}
	for kind, id := range given {
		switch problem := itemIDProblem(id); {
		case problem != "":
			p.add(at+"/"+kind, "%q %s", id, problem)
		case seen[kind+id]:
			p.add(at+"/"+kind, "%s is listed twice", id)
		case i.Pinned && kind != "tool":
			p.add(at+"/pinned", "applies only to tools: prompts and resources are always listed")
		case kind == "resource" && toolname.IsPattern(id[:strings.IndexByte(id, '/')]):
			p.add(at+"/resource", "%q must name one server: use include for patterns", id)
		case i.Name == "" || kind == "resource":
		case toolname.IsPattern(id):
			p.add(at+"/name", "cannot be the name of all that match the pattern %s: name one %s", id, kind)
		case !shownName.MatchString(i.Name) || strings.Contains(i.Name, "__"):
			p.add(at+"/name", "%q is not a valid name: use at most 44 letters, digits, hyphens and single underscores", i.Name)
		case i.Name == "find_tools" || i.Name == "call_tool":
			p.add(at+"/name", "%s is the name of a built-in tool: choose another name", i.Name)
		case seen[kind+i.Name]:
			p.add(at+"/name", "two %ss are called %s: choose another name for one", kind, i.Name)
		}
		seen[kind+id], seen[kind+i.Name] = true, true
	}
}

func itemIDProblem(id string) string {
	if upstream, name, _ := strings.Cut(id, "/"); !upstreamName.MatchString(strings.ReplaceAll(upstream, "*", "a")) || name == "" {
		return "is not SERVER/NAME, such as crm/get_customer"
	}
	return ""
}

// Record converts the document to its stored form, without timestamps.
func (t *Toolset) Record() raftfsm.Toolset {
	r := raftfsm.Toolset{Name: t.Metadata.Name, Labels: t.Metadata.Labels, Description: t.Metadata.Description}
	for _, c := range t.Spec.Include {
		r.Include = append(r.Include, raftfsm.ToolsetChoice(c))
	}
	for _, i := range t.Spec.Items {
		r.Items = append(r.Items, raftfsm.ToolsetItem(i))
	}
	return r
}

// ToolsetOf converts a stored tool set to a document.
func ToolsetOf(r *raftfsm.Toolset) *Toolset {
	t := &Toolset{Envelope: envelope(KindToolset, r.Name, r.Description, r.Labels, r.Meta)}
	for _, c := range r.Include {
		t.Spec.Include = append(t.Spec.Include, ToolsetChoice(c))
	}
	for _, i := range r.Items {
		t.Spec.Items = append(t.Spec.Items, ToolsetItem(i))
	}
	return t
}
