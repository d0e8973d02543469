package cli

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/sallyport-gateway/sallyport/cmd/sallyport/cli/profile"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/node/api/client"
	"github.com/sallyport-gateway/sallyport/node/api/manifest"
	"github.com/sallyport-gateway/sallyport/node/api/wire"
)

// provisionAgent creates an agent and a policy that lets it use the upstreams, and stores its token in the profile. It returns the flags
// that `sallyport connect` needs to act as that agent.
func (n *connection) provisionAgent(
	ctx context.Context, c *cobra.Command, node *client.Client, access profile.Access, agent string, upstreams []applyResult,
) (flags []string, err error) {
	if err := createImportedAgent(ctx, c, node, agent); err != nil {
		return nil, err
	}
	if err := permitImported(ctx, c, node, agent, upstreams); err != nil {
		return nil, err
	}
	issued, err := node.IssueToken(ctx, wire.TokenRequest{Agent: agent})
	if err != nil {
		return nil, err
	}
	p, err := profile.Load()
	if err != nil {
		return nil, err
	}
	access.Address, access.Token = access.Origin+"/mcp", crypto.SecretString(issued.Text)
	if err := saveToken(c, &p, access, agent, n.caFile()); err != nil {
		return nil, err
	}
	_, usual, err := p.StoredToken(access.Address)
	if usual != agent {
		flags = []string{"--agent", agent}
	}
	return flags, err
}

func importedEnvelope(k manifest.Kind, name string) manifest.Envelope {
	return manifest.Envelope{APIVersion: manifest.APIVersion, Kind: k, Metadata: manifest.Metadata{Name: name}}
}

func putAndNote(ctx context.Context, c *cobra.Command, node *client.Client, r manifest.Resource, etag string) error {
	answer, err := node.Put(ctx, r, client.PutOptions{IfMatch: etag})
	if err != nil {
		return fmt.Errorf("write %s: %w", reference(r), err)
	}
	notePut(c, putResult(answer))
	return nil
}

// createImportedAgent leaves an existing agent as it is.
func createImportedAgent(ctx context.Context, c *cobra.Command, node *client.Client, name string) error {
	if _, _, err := node.Get(ctx, manifest.KindAgent, name); !client.IsNotFound(err) {
		return err
	}
	spec := manifest.AgentSpec{ToolErrors: manifest.ToolErrorsResult}
	return putAndNote(ctx, c, node, &manifest.Agent{Envelope: importedEnvelope(manifest.KindAgent, name), Spec: spec}, "")
}

// permitImported adds the upstreams to the agent's policy. If that is written in Cedar, as earlier releases did, they get a second one.
func permitImported(ctx context.Context, c *cobra.Command, node *client.Client, agent string, upstreams []applyResult) error {
	var names []string
	for _, u := range upstreams {
		names = append(names, u.Name)
	}
	for _, name := range []string{agent + "-imported", agent + "-imported-rules"} {
		stored, etag, err := node.Get(ctx, manifest.KindPolicy, name)
		if client.IsNotFound(err) {
			stored = &manifest.Policy{Envelope: importedEnvelope(manifest.KindPolicy, name)}
		} else if err != nil {
			return fmt.Errorf("read policy/%s: %w", name, err)
		}
		policy := stored.(*manifest.Policy)
		names = unnamedUpstreams(policy.Spec.Cedar, names)
		if len(names) == 0 {
			return nil
		}
		if policy.Spec.Cedar == "" || len(policy.Spec.Allow) > 0 {
			policy.Spec.Allow = append(policy.Spec.Allow, rulesForAgent(agent, names)...)
			return putAndNote(ctx, c, node, manifest.Declared(policy), etag)
		}
	}
	return fmt.Errorf("the policies of agent %s have no allow rules: run `sallyport access give UPSTREAM --agent %[1]s`", agent)
}

// unnamedUpstreams drops the upstreams that a policy's text names, so that access which was narrowed by hand stays narrow.
func unnamedUpstreams(cedar string, names []string) []string {
	return slices.DeleteFunc(names, func(name string) bool {
		return strings.Contains(cedar, `Upstream::"`+name+`"`) || strings.Contains(cedar, `::"`+name+`/`)
	})
}

func rulesForAgent(agent string, upstreams []string) (rules []manifest.Rule) {
	const maxItems = 64
	for part := range slices.Chunk(upstreams, maxItems) {
		var all []string
		for _, name := range part {
			all = append(all, name+"/*")
		}
		rules = append(rules, manifest.Rule{Agents: []string{agent}, Tools: all, Prompts: all, Resources: all})
	}
	return rules
}
