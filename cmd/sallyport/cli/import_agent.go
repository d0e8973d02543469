package cli

import (
	"context"
	"fmt"
	"regexp"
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
	envelope := func(k manifest.Kind, name string) manifest.Envelope {
		return manifest.Envelope{APIVersion: manifest.APIVersion, Kind: k, Metadata: manifest.Metadata{Name: name}}
	}
	resources := []manifest.Resource{
		&manifest.Agent{Envelope: envelope(manifest.KindAgent, agent), Spec: manifest.AgentSpec{ToolErrors: manifest.ToolErrorsResult}},
		&manifest.Policy{Envelope: envelope(manifest.KindPolicy, agent+"-imported")},
	}
	for i, r := range resources {
		existing, _, err := node.Get(ctx, r.Head().Kind, r.Head().Metadata.Name)
		switch {
		case err == nil && i == 0:
			continue // an existing agent keeps its roles
		case err == nil:
			r = existing
		case !client.IsNotFound(err):
			return nil, fmt.Errorf("read %s: %w", reference(r), err)
		}
		if policy, ok := r.(*manifest.Policy); ok {
			policy.Spec.Cedar = extendPolicy(policy.Spec.Cedar, agent, upstreams)
		}
		answer, err := node.Put(ctx, r, client.PutOptions{})
		if err != nil {
			return nil, fmt.Errorf("write %s: %w", reference(r), err)
		}
		notePut(c, putResult(answer))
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

var upstreamInPolicy = regexp.MustCompile(`Upstream::"([a-z0-9-]+)"`)

// extendPolicy returns the Cedar policy text in before, extended so that agent may also use the upstreams. Manual edits are preserved.
func extendPolicy(before, agent string, upstreams []applyResult) string {
	permit := func(names []string) string {
		slices.Sort(names)
		for i, name := range names {
			names[i] = fmt.Sprintf("Upstream::%q", name)
		}
		return fmt.Sprintf("permit (principal == Agent::%q, action, resource)\n  when { resource in [%s] };\n", agent, strings.Join(names, ", "))
	}
	var old, added []string
	for _, match := range upstreamInPolicy.FindAllStringSubmatch(before, -1) {
		old = append(old, match[1])
	}
	for _, u := range upstreams {
		if !slices.Contains(old, u.Name) {
			added = append(added, u.Name)
		}
	}
	switch {
	case len(added) == 0:
		return before
	case before == "" || before == permit(slices.Clone(old)):
		return permit(append(old, added...))
	default:
		return strings.TrimSuffix(before, "\n") + "\n" + permit(added)
	}
}
