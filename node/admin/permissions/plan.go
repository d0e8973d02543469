package permissions

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/internal/mcp/toolname"
	"github.com/sallyport-gateway/sallyport/node/policy"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// Plan is the change of the configuration that gives or removes access.
type Plan struct {
	Method      string // of a withdrawal
	Put         []*manifest.Policy
	Delete      []string
	PutRoles    []*manifest.Role
	DeleteRoles []string

	party     Party
	target    target
	grant     *wire.Grant        // nil for a withdrawal
	rule      manifest.Rule      // the caller and terms that a grant writes
	approvals []string           // the policies from which a withdrawal removes an approval
	isDenial  bool               // the plan writes an exception, or switches a tool off
	preview   wire.AccessPreview // the part that is known without evaluating the policies

	removed []string // the items that the removed permits cover, as patterns
	holders []string // the principals of the removed permits
}

// Refusal says why access cannot be given or removed as it was asked for, and what to do instead.
type Refusal string

// Error implements error.
func (r Refusal) Error() string { return string(r) }

func refusef(format string, values ...any) error { return Refusal(fmt.Sprintf(format, values...)) }

// target is a part of one upstream.
type target struct {
	upstream string
	tools    []string // names and patterns
	others   []string // "*" for all prompts and resources, or nothing
}

func (t target) ids(names []string) (ids []string) {
	for _, name := range names {
		ids = append(ids, raftfsm.ToolID(t.upstream, name))
	}
	return ids
}

// String returns a phrase such as "the tool refund of desk", or just the name of a whole upstream.
func (t target) String() string {
	if slices.Contains(t.tools, "*") && t.others != nil {
		return t.upstream
	}
	return wire.DescribeItems(t.tools, t.others, t.others) + " of " + t.upstream
}

// itemTest is a test of an entry in a rule's tools, or else in its prompts or resources.
type itemTest func(id string, isTool bool) bool

// covers is the itemTest for entries that stand for nothing outside the target.
func (t target) covers(id string, isTool bool) bool {
	upstream, name, _ := strings.Cut(id, "/")
	matches := func(pattern string) bool { return toolname.Match(pattern, name) }
	if upstream != t.upstream {
		return false
	}
	if isTool {
		return slices.ContainsFunc(t.tools, matches)
	}
	return t.others != nil
}

// equals is the itemTest for entries that the target has literally.
func (t target) equals(id string, isTool bool) bool {
	return (isTool && slices.Contains(t.ids(t.tools), id)) || (!isTool && slices.Contains(t.ids(t.others), id))
}

// cut replaces a rule by up to two: one in which its other callers keep everything, and one in which the holders keep the other items.
func cut(r manifest.Rule, holders []string, isRemoved itemTest) (left []manifest.Rule, removed []string) {
	if r.Everyone { // no single holder can be taken out of it
		return []manifest.Rule{r}, nil
	}
	held, others := r, r
	for kind, names := range callersOf(&r) {
		isHolder := func(name string) bool { return slices.Contains(holders, kind+" "+name) }
		*callersOf(&held)[kind], *callersOf(&others)[kind] = partition(*names, isHolder)
	}
	for _, items := range []*[]string{&held.Tools, &held.Prompts, &held.Resources} {
		gone, kept := partition(*items, func(id string) bool { return isRemoved(id, items == &held.Tools) })
		*items, removed = kept, append(removed, gone...)
	}
	if !held.HasCallers() || len(removed) == 0 {
		return []manifest.Rule{r}, nil
	}
	left = appendRemainder(left, others)
	return appendRemainder(left, held), removed
}

// appendRemainder appends a rule from which names were removed, unless it has no callers or no items left.
func appendRemainder(rules []manifest.Rule, r manifest.Rule) []manifest.Rule {
	if !r.HasCallers() || len(r.Items()) == 0 {
		return rules
	}
	if len(r.Tools) == 0 {
		r.Arguments = nil
	}
	if len(r.EveryoneAt) == 0 {
		r.HostedDomain = ""
	}
	return append(rules, r)
}

func partition(names []string, matches func(string) bool) (matching, others []string) {
	for _, name := range names {
		if matches(name) {
			matching = append(matching, name)
		} else {
			others = append(others, name)
		}
	}
	return matching, others
}

// documentOf returns a policy in the form that can be edited and applied.
func documentOf(stored *raftfsm.Policy) *manifest.Policy {
	return manifest.Declared(manifest.PolicyOf(stored)).(*manifest.Policy)
}

// write adds an edited policy to the plan, or its deletion if nothing is left in it.
func (p *Plan) write(document *manifest.Policy) {
	if document.Spec.Cedar == "" && len(document.Spec.Rules()) == 0 {
		p.Delete = append(p.Delete, document.Metadata.Name)
	} else {
		p.Put = append(p.Put, document)
	}
}

// policies names the policies that the plan writes or deletes.
func (p Plan) policies() []string {
	names := slices.Clone(p.Delete)
	for _, document := range p.Put {
		names = append(names, document.Metadata.Name)
	}
	return names
}

// after returns the inspector of the state that a plan leaves. Its roles are left out, because they only approve calls.
func (in Inspector) after(p Plan) (Inspector, error) {
	var failures []error
	draft := in.View.Draft()
	for _, name := range p.Delete {
		failures = append(failures, draft.Apply(&raftfsm.DeletePolicy{Name: name}))
	}
	for _, document := range p.Put {
		record := document.Record()
		if len(record.Rules) > 0 {
			record.Cedar = policy.RulesToCedar(record.Rules)
		}
		failures = append(failures, draft.Apply(&raftfsm.PutPolicy{Policy: record}))
	}
	in.View = draft.Read()
	in.Policies = in.Policies.At(in.View)
	in.toolClasses, in.samples = nil, nil // they belong to the earlier policies
	return in, errors.Join(failures...)
}

// mayEdit reports whether the author of a plan may change a stored resource. The write is authorized again.
func (in Inspector) mayEdit(k manifest.Kind, name string) bool {
	return in.Team == nil || manifest.Controls(in.View, in.Team, k, name)
}

var (
	notInName     = regexp.MustCompile(`[^A-Za-z0-9]+`)
	generatedName = regexp.MustCompile(`-[0-9a-f]{6}$`)
)

// newName makes an unused name from words. A digest of the content keeps names apart despite sanitizing and truncation.
func (in Inspector) newName(k manifest.Kind, words, content string) string {
	words = strings.Trim(notInName.ReplaceAllString(words, "-"), "-")
	words = strings.TrimRight(fmt.Sprintf("%.56s", manifest.TeamPrefix(in.Team, k, words+"-")+words), "-")
	for ; ; content += "+" {
		name := fmt.Sprintf("%s-%.3x", words, sha256.Sum256([]byte(content)))
		if _, version := k.Info().Find(in.View, name); version == 0 {
			return name
		}
	}
}
