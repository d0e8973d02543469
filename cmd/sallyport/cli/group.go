package cli

import (
	"context"
	"errors"
	"net/http"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/sallyport-gateway/sallyport/api/client"
	"github.com/sallyport-gateway/sallyport/api/wire"
)

func readGroups(ctx context.Context, node *client.Client, name string) ([]*wire.Group, error) {
	if name == "" {
		return node.Groups(ctx)
	}
	group, err := node.Group(ctx, name)
	return []*wire.Group{&group}, err
}

func groupTable(t *table, groups []*wire.Group) {
	t.row("GROUP", "NAME", "SOURCE", "MEMBERS", "NAMED BY")
	for _, g := range groups {
		var names []string
		for _, r := range g.NamedBy() {
			names = append(names, r.String())
		}
		t.row(g.ID, g.Name, g.Source, strconv.Itoa(g.Members), strings.Join(names, ","))
	}
}

func (a *app) describeGroup(ctx context.Context, c *cobra.Command, node *client.Client, name string) error {
	if name == "" {
		return usagef("the group's name is empty: `sallyport get groups` lists the names")
	}
	group, err := node.Group(ctx, name)
	if err != nil {
		return err
	}
	members, err := node.GroupMembers(ctx, group.ID)
	if refused, ok := errors.AsType[*wire.Error](err); ok && refused.Status == http.StatusForbidden {
		note(c, "the members are not shown: %s", err)
	} else if err != nil {
		return err
	}
	for _, text := range group.Notes() {
		note(c, "note: %s", text)
	}
	return a.print(c, description{Resource: group, Members: members}, func(t *table) { groupReport(t, group, members) })
}

func groupReport(t *table, g wire.Group, members []*wire.User) {
	t.row("group", g.ID)
	t.row("name", g.Name)
	t.row("in rules", strings.Join(g.Names, " or "))
	if g.AdminID != "" {
		t.row("in admin roles", "group:"+g.AdminID)
	}
	t.row("source", g.DescribeSource())
	t.row("members", strconv.Itoa(g.Members))
	t.line("")
	t.line("Rules that name the group:")
	if len(g.Rules) == 0 {
		t.line("  none")
	}
	for _, rule := range g.Rules {
		t.line("  " + wire.ResourceName{Kind: rule.Kind, Name: rule.Name}.String() + " " + rule.Summary)
		if rule.Problem != "" {
			t.line("    warning: " + rule.Problem)
		}
	}
	if len(members) > 0 {
		t.line("")
		t.line("Members:")
		userTable(t, members)
	}
}
