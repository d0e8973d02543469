package cli

import (
	"context"
	"encoding/json"
	"strings"

	"github.com/spf13/cobra"

	"github.com/sallyport-gateway/sallyport/api/client"
	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
)

// description is a resource or record, together with its warnings, access, tokens and credentials.
type description struct {
	Resource    any                `json:"resource"`
	Tokens      []*wire.Token      `json:"tokens,omitempty"`
	Credentials []*wire.Credential `json:"credentials,omitempty"`
	Warnings    []string           `json:"warnings,omitempty"`
	Problems    *wire.UserProblems `json:"problems,omitempty"`
	Members     []*wire.User       `json:"members,omitempty"`
	// Access is what an agent or user may use, or who may use an upstream.
	Access *wire.AccessReport `json:"access,omitempty"`
	// State says whether an upstream works.
	State *wire.UpstreamState `json:"state,omitempty"`
}

func (a *app) describe() *cobra.Command {
	return adminCommand(&cobra.Command{
		Use:   "describe KIND NAME",
		Short: "Show a resource with its warnings, access, tokens and credentials",
		Long: `Show a resource with its warnings, access, tokens and credentials.

"describe user" takes an id, email address or login, and first shows problems that may block the user's calls. You need the role
auditor to see their groups, access, denials and failures.

"describe tool" takes SERVER/TOOL, and shows whether the tool is on, its definition, usage and latest failures, and who may use
it. Seeing users and failures needs the role auditor.

"describe group" takes IDP#NAME or just the name, and shows the rules that name the group. Seeing its members needs the role
auditor.`,
		Args: shownArgs(2, 2, "a kind ("+strings.Join(kindNames(), ", ")+") and a name"),
	}, func(ctx context.Context, c *cobra.Command, node *client.Client, args []string) error {
		if found, ok := findRecordKind(args[0]); ok {
			return a.describeRecord(ctx, c, node, found, args[1])
		}
		k, err := manifest.ParseKind(args[0])
		if err != nil {
			return err
		}
		var d description
		d.Resource, _, err = node.Get(ctx, k, args[1])
		if err != nil {
			return err
		}
		d.Warnings = storedWarnings(ctx, c, node, k, args[1])
		switch k {
		case manifest.KindAgent:
			d.Access = readAccess(ctx, c, node, client.AccessQuery{Agent: args[1]})
			d.Tokens, err = node.Tokens(ctx, client.TokenQuery{Agent: args[1]})
		case manifest.KindPolicy:
			var overrides []wire.Override
			overrides, err = node.Overrides(ctx, args[1])
			for _, o := range overrides {
				d.Warnings = append(d.Warnings, o.Note())
			}
		case manifest.KindUpstream:
			d.State = new(readStates(ctx, c, node).StateOf(args[1]))
			d.Access = readAccess(ctx, c, node, client.AccessQuery{Upstream: args[1]})
			d.Credentials, err = node.Credentials(ctx, client.CredentialQuery{Upstream: args[1]})
		}
		if err != nil {
			return err
		}
		return a.printDescription(c, d)
	})
}

// storedWarnings returns the warnings about a stored resource. A failure to read them must not fail the command.
func storedWarnings(ctx context.Context, c *cobra.Command, node *client.Client, k manifest.Kind, name string) (texts []string) {
	warnings, err := node.Warnings(ctx, k, name)
	if err != nil {
		note(c, "the resource was not checked for names that match nothing: %s", err)
	}
	for _, w := range warnings {
		texts = append(texts, w.Text())
	}
	return texts
}

func (a *app) describeRecord(ctx context.Context, c *cobra.Command, node *client.Client, which recordKind, name string) error {
	switch which.plural {
	case "users":
		return a.describeUser(ctx, c, node, name)
	case "groups":
		return a.describeGroup(ctx, c, node, name)
	case "tools":
		err := a.describeTool(ctx, c, node, name)
		if !client.IsNotFound(err) {
			return err
		}
		note(c, "%s", err) // an older node has only the record
	}
	found, err := which.find(ctx, node, name)
	if err != nil {
		return err
	}
	return a.printDescription(c, description{Resource: found.items[0]})
}

func (a *app) printDescription(c *cobra.Command, d description) error {
	document, err := json.Marshal(d.Resource)
	if err != nil {
		return err
	}
	text, err := toYAML(json.RawMessage(client.SummarizeDescription(document)))
	if err != nil {
		return err
	}
	return a.print(c, d, func(t *table) {
		t.text(text)
		if d.State != nil {
			t.line("")
			t.line(describeState(*d.State))
		}
		if len(d.Warnings) > 0 {
			t.line("")
		}
		for _, w := range d.Warnings {
			t.line("warning: " + w)
		}
		if d.Access != nil {
			t.line("")
			accessTable(t, d.Access)
		}
		if len(d.Tokens) > 0 {
			t.line("")
			tokenTable(t, d.Tokens)
		}
		if len(d.Credentials) > 0 {
			t.line("")
			credentialTable(t, d.Credentials)
		}
	})
}
