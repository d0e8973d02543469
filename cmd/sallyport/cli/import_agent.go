package cli

import (
	"context"
	"fmt"
	"slices"
	"strings"

	jsonv2 "github.com/go-json-experiment/json"
	"github.com/spf13/cobra"

	"github.com/sallyport-gateway/sallyport/api/client"
	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/cmd/sallyport/cli/profile"
	"github.com/sallyport-gateway/sallyport/crypto"
)

// provisionAgent creates an agent and a policy that lets it use the upstreams, and stores its token in the profile. It returns the flags
// that `sallyport connect` needs to act as that agent.
func (n *connection) provisionAgent(
	ctx context.Context, c *cobra.Command, node *client.Client, access profile.Access, agent string, upstreams []applyResult,
) (flags []string, err error) {
	isNew, err := createImportedAgent(ctx, c, node, agent)
	if err != nil {
		return nil, err
	}
	var names []string
	for _, u := range upstreams {
		names = append(names, u.Name)
	}
	if err := permitImported(ctx, c, node, agent, names, isNew); err != nil {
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
func createImportedAgent(ctx context.Context, c *cobra.Command, node *client.Client, name string) (isNew bool, err error) {
	if _, _, err := node.Get(ctx, manifest.KindAgent, name); !client.IsNotFound(err) {
		return false, err
	}
	spec := manifest.AgentSpec{ToolErrors: manifest.ToolErrorsResult}
	return true, putAndNote(ctx, c, node, &manifest.Agent{Envelope: importedEnvelope(manifest.KindAgent, name), Spec: spec}, "")
}

// permitImported adds the upstreams to the agent's policy. If that is written in Cedar, as earlier releases did, they get a second one.
func permitImported(ctx context.Context, c *cobra.Command, node *client.Client, agent string, names []string, isNewAgent bool) error {
	for _, name := range []string{agent + "-imported", agent + "-imported-rules"} {
		stored, etag, err := node.Get(ctx, manifest.KindPolicy, name)
		if client.IsNotFound(err) {
			stored = &manifest.Policy{Envelope: importedEnvelope(manifest.KindPolicy, name)}
		} else if err != nil {
			return fmt.Errorf("read policy/%s: %w", name, err)
		}
		policy := stored.(*manifest.Policy)
		names = unnamedUpstreams(policy.Spec.Cedar, names)
		if !isNewAgent {
			names, err = withoutRemovedUpstreams(ctx, c, node, agent, name, names)
			if err != nil {
				return fmt.Errorf("read the history of policy/%s: %w", name, err)
			}
		}
		if len(names) == 0 {
			return nil
		}
		if policy.Spec.Cedar == "" || len(policy.Spec.Allow) > 0 {
			policy.Spec.Allow = append(policy.Spec.Allow, rulesForAgent(agent, names)...)
			return putAndNote(ctx, c, node, manifest.Declared(policy), etag)
		}
	}
	return fmt.Errorf("the policies of agent %s have no allow rules: run `sallyport access give SERVER --agent %[1]s`", agent)
}

// withoutRemovedUpstreams drops the upstreams that an earlier version of a policy has named, and says so. Only the history tells access
// that was removed from access that was never given, because a policy is deleted with its last rule.
func withoutRemovedUpstreams(
	ctx context.Context, c *cobra.Command, node *client.Client, agent, policyName string, names []string,
) ([]string, error) {
	query := client.RevisionQuery{Resource: wire.ResourceName{Kind: manifest.KindPolicy, Name: policyName}, Documents: true}
	history, err := node.Revisions(ctx, query, client.Page{})
	if err != nil {
		return nil, err
	}
	left := slices.Clone(names)
	for _, revision := range history.Items {
		if len(revision.Changes) == 0 || len(revision.Changes[0].Before) == 0 {
			continue // a restore, or the creation of the policy
		}
		var earlier manifest.Policy
		if err := jsonv2.Unmarshal(revision.Changes[0].Before, &earlier); err != nil {
			return nil, err
		}
		left = unnamedUpstreams(earlier.Spec.Cedar, left)
		for _, rule := range earlier.Spec.Allow { // the history has no translation of rules
			for _, item := range rule.Items() {
				left = slices.DeleteFunc(left, func(name string) bool { return strings.HasPrefix(item, name+"/") })
			}
		}
	}
	for _, name := range names {
		if !slices.Contains(left, name) {
			note(c, "%s was removed from policy/%s, so import does not permit it again; `sallyport access give %[1]s --agent %[3]s` does",
				name, policyName, agent)
		}
	}
	return left, nil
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
