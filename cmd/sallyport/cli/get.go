package cli

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/sallyport-gateway/sallyport/api/client"
	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/internal/yamltext"
)

func (a *app) get() *cobra.Command {
	var orphaned bool
	var labelled string
	var which manifest.Selector
	c := adminCommand(&cobra.Command{
		Use:   "get KIND [NAME] | all",
		Short: "Show resources",
		Long: `Show resources. The output of -o yaml can be edited and applied again, which keeps stored secrets. -o name prints one
KIND/NAME per line. "all" stands for every kind that can be applied.

These kinds can be shown but not applied: users, groups, tokens, admintokens, credentials, tools and nodes.`,
		Args: func(c *cobra.Command, given []string) error {
			if len(given) > 0 && given[0] == allKinds {
				return args(1, 1, "no name after "+allKinds)(c, given)
			}
			return shownArgs(1, 2, "a kind ("+strings.Join(kindNames(), ", ")+") and optionally a name")(c, given)
		},
	}, func(ctx context.Context, c *cobra.Command, node *client.Client, args []string) error {
		name := strings.Join(args[1:], "")
		if found, ok := findRecordKind(args[0]); ok {
			return a.getRecords(ctx, c, node, found, name)
		}
		resources, err := readResources(ctx, node, args[0], name)
		if err != nil {
			return err
		}
		if name != "" && a.format == "json" {
			return a.printData(c.OutOrStdout(), resources[0])
		}
		resources = slices.DeleteFunc(resources, func(r manifest.Resource) bool {
			agent, _ := r.(*manifest.Agent)
			return !which.Matches(r.Head().Metadata.Labels) || (orphaned && (agent == nil || agent.Status.OwnerLeft.IsZero()))
		})
		switch a.format {
		case "yaml":
			return writeDocuments(c, resources)
		case formatName:
			return a.print(c, nil, func(t *table) {
				for _, r := range resources {
					t.line(reference(r))
				}
			})
		}
		return a.print(c, map[string]any{"items": resources}, func(t *table) {
			if k, err := manifest.ParseKind(args[0]); err == nil {
				var overview wire.Overview
				if k == manifest.KindUpstream {
					overview = readStates(ctx, c, node)
				}
				if k == manifest.KindAgent && name == "" {
					noteUnlistedSuspensions(ctx, c, node)
				}
				resourceTable(t, k, resources, overview)
				return
			}
			t.row("RESOURCE", "LABELS", "AGE", "DESCRIPTION")
			for _, r := range resources {
				m := r.Head().Metadata
				t.row(reference(r), labels(m.Labels), age(m.Created), m.Description)
			}
		})
	})
	c.Flags().BoolVar(&orphaned, "orphaned", false, "only agents whose owner has left")
	c.Flags().StringVarP(&labelled, "selector", "l", "", "only resources with these labels, such as team=finance,env!=test")
	c.PreRunE = func(_ *cobra.Command, given []string) (err error) {
		if k, err := manifest.ParseKind(given[0]); orphaned && (err != nil || k != manifest.KindAgent || len(given) > 1) {
			return usagef("--orphaned works only with get agents")
		}
		if _, ok := findRecordKind(given[0]); labelled != "" && (ok || len(given) > 1) {
			return usagef("-l works only when listing resources that have labels")
		}
		if which, err = manifest.ParseSelector(labelled); err != nil {
			return usagef("-l %v", err)
		}
		return nil
	}
	return c
}

// allKinds is the argument of get that selects every kind of resource.
const allKinds = "all"

// readResources reads the named resource or, if name is empty, all resources of a kind or of allKinds.
func readResources(ctx context.Context, node *client.Client, kind, name string) ([]manifest.Resource, error) {
	kinds := manifest.Kinds()
	if kind != allKinds {
		k, err := manifest.ParseKind(kind)
		if err != nil {
			return nil, err
		}
		kinds = []manifest.Kind{k}
	}
	if name != "" {
		r, _, err := node.Get(ctx, kinds[0], name)
		return []manifest.Resource{r}, err
	}
	resources := []manifest.Resource{}
	for _, k := range kinds {
		list, err := node.List(ctx, k)
		if err != nil {
			return nil, err
		}
		resources = append(resources, list...)
	}
	return resources, nil
}

// writeDocuments writes YAML that can be applied again.
func writeDocuments(c *cobra.Command, resources []manifest.Resource) error {
	var out bytes.Buffer
	for i, r := range resources {
		if i > 0 {
			out.WriteString("---\n")
		}
		manifest.MarkTranslation(r)
		text, err := json.Marshal(r)
		if err != nil {
			return fmt.Errorf("write %s: %w", reference(r), err)
		}
		if err := yamltext.WriteDocument(&out, text); err != nil {
			return err
		}
	}
	_, err := c.OutOrStdout().Write(out.Bytes())
	return err
}

func resourceTable(t *table, k manifest.Kind, resources []manifest.Resource, overview wire.Overview) {
	info := k.Info()
	headings := slices.Concat([]string{"NAME"}, info.Columns, []string{"LABELS", "AGE"})
	if k == manifest.KindAgent {
		headings = append(headings, "OWNER", "STATE")
	}
	if k == manifest.KindUpstream {
		headings = append(headings, "STATE", "EVIDENCE")
	}
	t.row(headings...)
	for _, r := range resources {
		m := r.Head().Metadata
		cells := slices.Concat([]string{m.Name}, info.Cells(r), []string{labels(m.Labels), age(m.Created)})
		if agent, ok := r.(*manifest.Agent); ok {
			cells = append(cells, ownerOf(agent), stateOf(agent))
		}
		if k == manifest.KindUpstream {
			state := overview.StateOf(m.Name)
			cells = append(cells, state.State, summarizeEvidence(state))
		}
		t.row(cells...)
	}
}

func ownerOf(agent *manifest.Agent) string {
	if left := agent.Status.OwnerLeft; !left.IsZero() {
		return agent.Spec.Owner + " (left " + formatTime(left) + ")"
	}
	return agent.Spec.Owner
}

func stateOf(agent *manifest.Agent) string {
	var states []string
	if !agent.Status.Suspended.IsZero() {
		states = append(states, "suspended")
	}
	if !agent.Status.Revoked.IsZero() {
		states = append(states, "revoked")
	}
	return cmp.Or(strings.Join(states, ","), "active")
}

// noteUnlistedSuspensions names the suspended agents that have no resource, and so no row.
func noteUnlistedSuspensions(ctx context.Context, c *cobra.Command, node *client.Client) {
	overview, err := node.Overview(ctx)
	if err != nil {
		note(c, "the suspensions of built-in and deleted agents could not be read: %s", err)
	}
	for _, name := range overview.SuspendedAgents {
		if _, _, err := node.Get(ctx, manifest.KindAgent, name); client.IsNotFound(err) {
			note(c, "agent %s has no resource, but is suspended until `sallyport admit agent %[1]s`", name)
		}
	}
}

func labels(m map[string]string) string {
	text := fmt.Sprint(m) // fmt prints a map sorted by key
	return strings.ReplaceAll(strings.ReplaceAll(strings.TrimSuffix(strings.TrimPrefix(text, "map["), "]"), " ", ","), ":", "=")
}
