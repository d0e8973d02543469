// Package offline checks and tests documents without a cluster. It loads them into a private copy of the replicated state, so that the
// node's own validation, reference check, policy engine and redaction engine judge them.
package offline

import (
	"context"
	"errors"
	"slices"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/resources"
	"github.com/sallyport-gateway/sallyport/node/admin/references"
	"github.com/sallyport-gateway/sallyport/node/policy"
	"github.com/sallyport-gateway/sallyport/node/policy/redaction"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// Configuration is the state that a cluster would have after applying the documents and nothing else.
type Configuration struct {
	// Warnings are the probable mistakes in the documents, with their positions.
	Warnings manifest.Problems
	// Notes only inform, and do not fail a strict check.
	Notes []string
	// Unlisted names the upstreams whose tools are unknown, so that the names and arguments of their tools were not checked.
	Unlisted []string

	isChecked   map[*manifest.Document]bool // false for the rest of the configuration
	allUnlisted []string                    // Unlisted, with the upstreams of the rest
	state       *raftfsm.Draft
	policies    *policy.Engine
	redactions  *redaction.Engine
}

// Load checks documents. others are the rest of the configuration, and get no warnings. tools are the known tools of the upstreams. If
// documents are invalid, the error is a manifest.Problems.
func Load(ctx context.Context, documents, others []*manifest.Document, tools []wire.Tool) (*Configuration, error) {
	empty, err := raftfsm.New()
	if err != nil {
		return nil, err
	}
	state := empty.Read().Draft()
	c := &Configuration{state: state, policies: policy.New(state), redactions: redaction.New(state, nil)}
	c.isChecked = map[*manifest.Document]bool{}
	for _, d := range documents {
		c.isChecked[d] = true
	}
	all, order := slices.Concat(others, documents), manifest.Kinds()
	slices.SortStableFunc(all, func(x, y *manifest.Document) int {
		return slices.Index(order, x.Head().Kind) - slices.Index(order, y.Head().Kind)
	})
	var problems manifest.Problems
	for _, d := range all {
		if err := c.add(d, tools); err != nil {
			found, isLocated := errors.AsType[manifest.Problems](d.Locate(err))
			if !isLocated {
				found = manifest.Problems{{At: d.At, Message: err.Error()}}
			}
			problems = append(problems, found...)
		}
	}
	if len(problems) > 0 {
		return nil, problems
	}
	c.checkReferences(ctx, documents)
	return c, nil
}

// add stores a document without its secrets, on which neither decisions nor references depend.
func (c *Configuration) add(d *manifest.Document, tools []wire.Tool) error {
	if !c.isChecked[d] {
		defer func(n int) { c.Warnings = c.Warnings[:n] }(len(c.Warnings))
	}
	c.warn(d, d.ClientWarnings()...)
	if r, ok := d.Resource.(interface{ Warnings() []string }); ok {
		c.warnTexts(d, r.Warnings())
	}
	if text, err := manifest.Reveal(d.Resource); err == nil {
		c.warnTexts(d, manifest.InvisibleCharacterWarnings(text))
	}
	command, _ := d.Head().Kind.Info().Put(d.Resource, 0)
	switch r := d.Resource.(type) {
	case *manifest.Cluster:
		if c.isChecked[d] {
			c.Notes = append(c.Notes, r.Notes()...)
		}
	case *manifest.IdentityProvider:
		if problems := resources.CheckIssuer(c.state.Read(), r); len(problems) > 0 {
			return problems
		}
		record := &command.(*raftfsm.PutIdentityProvider).Provider
		record.NamedClients = resources.NamesClients(record, nil)
	case *manifest.Team:
		put := &raftfsm.PutTeam{Team: r.Record(), ExactNamesWin: true}
		if problems := manifest.OverlapProblems(c.state.Read(), put); len(problems) > 0 {
			return problems
		}
		command = put
	case *manifest.Upstream:
		if r.Spec.OpenAPI != nil && r.Spec.OpenAPI.Document.String() != "" {
			described, err := describedTools(r)
			if err != nil {
				return err
			}
			tools = described
		}
		return c.addUpstream(r.Record(), tools, c.isChecked[d])
	case *manifest.Agent:
		if problems := r.ClientProblems(c.state.Read()); len(problems) > 0 && c.isChecked[d] {
			return problems
		}
		err := c.state.Apply(command)
		if errors.Is(err, raftfsm.ErrExists) {
			return manifest.Problems{{Pointer: "/spec/clients", Message: "has a client that belongs to another agent"}}
		}
		return err
	case *manifest.Policy:
		record, found, err := resources.CompilePolicy(c.state.Read(), r)
		if err != nil {
			return err
		}
		c.warnTexts(d, found.Warnings)
		command = &raftfsm.PutPolicy{Policy: record}
	case *manifest.Redaction:
		if problems := resources.CheckRedaction(nil, new(r.Record())); len(problems) > 0 {
			return problems
		}
	}
	return c.state.Apply(command)
}

// describedTools returns the tools of a REST API, which its document defines.
func describedTools(u *manifest.Upstream) (tools []wire.Tool, err error) {
	described, err := u.RESTTools()
	for _, tool := range described {
		definition := mcp.ObjectOrEmpty(tool.Definition)
		one := wire.Tool{Upstream: u.Metadata.Name, Name: tool.Name, InputSchema: []byte(definition.Get("inputSchema"))}
		one.ReadOnly, one.Destructive = mcp.Hints(definition)
		tools = append(tools, one)
	}
	return tools, err
}

func (c *Configuration) addUpstream(u raftfsm.Upstream, tools []wire.Tool, isChecked bool) error {
	err := c.state.Apply(&raftfsm.PutUpstream{Upstream: raftfsm.Upstream{
		Name: u.Name, URL: u.URL, Labels: u.Labels, ActAsUser: u.ActAsUser, PassHeaders: u.PassHeaders, ToolLimits: u.ToolLimits,
		OpenAPI: u.OpenAPI, Grant: raftfsm.GrantNone,
	}})
	isListed := false
	for _, t := range tools {
		if err == nil && t.Upstream == u.Name {
			record := raftfsm.Tool{
				Name: t.Name, Digest: []byte(t.Name), InputSchema: t.InputSchema, ReadOnly: t.ReadOnly,
				Destructive: t.Destructive, ListedWithout: t.ListedWithout,
			}
			isListed, err = true, c.state.Apply(&raftfsm.PutTools{Upstream: u.Name, Tools: []raftfsm.Tool{record}})
		}
	}
	if !isListed {
		c.allUnlisted = append(c.allUnlisted, u.Name)
	}
	if !isListed && isChecked {
		c.Unlisted = append(c.Unlisted, u.Name)
	}
	return err
}

func (c *Configuration) checkReferences(ctx context.Context, documents []*manifest.Document) {
	type key struct {
		kind manifest.Kind
		name string
	}
	declared := map[key]*manifest.Document{}
	for _, d := range documents {
		declared[key{d.Head().Kind, d.Head().Metadata.Name}] = d
	}
	for _, w := range references.Check(ctx, c.state.Read()) {
		switch d := declared[key{w.Kind, w.Name}]; {
		case d == nil, w.Message == manifest.EmptyBound: // add has reported an empty bound
		case w.IsNote, w.NamesOtherTeam(c.state.Read()): // the other team's prune must not fail files that have not changed
			c.Notes = append(c.Notes, w.String())
		default:
			c.warn(d, manifest.Problem{Pointer: w.Pointer, Message: w.Message})
		}
	}
}

func (c *Configuration) warn(d *manifest.Document, warnings ...manifest.Problem) {
	located, _ := errors.AsType[manifest.Problems](d.Locate(manifest.Problems(warnings)))
	c.Warnings = append(c.Warnings, located...)
}

func (c *Configuration) warnTexts(d *manifest.Document, texts []string) {
	for _, text := range texts {
		c.warn(d, manifest.Problem{Message: text})
	}
}
