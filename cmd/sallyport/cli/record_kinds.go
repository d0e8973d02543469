package cli

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/sallyport-gateway/sallyport/api/client"
	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
)

// recordKind describes a read-only kind that get and describe can show, such as users or nodes. Records cannot be applied.
type recordKind struct {
	plural string
	find   func(ctx context.Context, node *client.Client, name string) (recordSet, error)
}

// recordSet is the result of a record lookup: all records of a kind, or the one with the requested name.
type recordSet struct {
	names []string
	items []any
	show  func(*table)
}

func newRecordKind[T any](
	plural string, list func(ctx context.Context, node *client.Client, name string) ([]T, error), nameOf func(T) string,
	show func(*table, []T),
) recordKind {
	return recordKind{plural, func(ctx context.Context, node *client.Client, name string) (recordSet, error) {
		all, err := list(ctx, node, name)
		if err != nil {
			return recordSet{}, err
		}
		if name != "" && plural != "users" && plural != "groups" { // the node has looked these up, by a name that need not be the id
			all = slices.DeleteFunc(all, func(one T) bool { return nameOf(one) != name })
			if len(all) == 0 {
				return recordSet{}, fmt.Errorf(
					"there is no %s %q: `sallyport get %s` lists them all", strings.TrimSuffix(plural, "s"), name, plural,
				)
			}
		}
		f := recordSet{items: []any{}, show: func(t *table) { show(t, all) }}
		for _, one := range all {
			f.names, f.items = append(f.names, nameOf(one)), append(f.items, one)
		}
		return f, nil
	}}
}

func recordKinds() []recordKind {
	return []recordKind{
		newRecordKind("users", func(ctx context.Context, node *client.Client, name string) ([]*wire.User, error) {
			if name == "" {
				return node.Users(ctx)
			}
			user, err := node.User(ctx, name)
			return []*wire.User{&user}, err
		}, func(u *wire.User) string { return u.ID }, userTable),
		newRecordKind("groups", readGroups, func(g *wire.Group) string { return g.ID }, groupTable),
		newRecordKind("tokens", func(ctx context.Context, node *client.Client, _ string) ([]*wire.Token, error) {
			return node.Tokens(ctx, client.TokenQuery{})
		}, func(t *wire.Token) string { return t.ID }, tokenTable),
		newRecordKind("admintokens", func(ctx context.Context, node *client.Client, _ string) ([]*wire.AdminToken, error) {
			return node.AdminTokens(ctx)
		}, func(t *wire.AdminToken) string { return t.ID }, adminTokenTable),
		newRecordKind("credentials", func(ctx context.Context, node *client.Client, name string) ([]*wire.Credential, error) {
			upstream, _, _ := strings.Cut(name, ":")
			return node.Credentials(ctx, client.CredentialQuery{Upstream: upstream})
		}, func(c *wire.Credential) string { return c.ID }, credentialTable),
		newRecordKind("tools", func(ctx context.Context, node *client.Client, name string) ([]*wire.Tool, error) {
			upstream, _, _ := strings.Cut(name, "/")
			return node.Tools(ctx, upstream)
		}, func(t *wire.Tool) string { return t.Upstream + "/" + t.Name }, toolTable),
		newRecordKind("nodes", func(ctx context.Context, node *client.Client, _ string) ([]*wire.Member, error) {
			return node.Members(ctx)
		}, func(m *wire.Member) string { return m.ID }, memberTable),
	}
}

// findRecordKind looks up a read-only kind by its singular or plural name.
func findRecordKind(text string) (recordKind, bool) {
	for _, r := range recordKinds() {
		if strings.EqualFold(text, r.plural) || strings.EqualFold(text+"s", r.plural) {
			return r, true
		}
	}
	return recordKind{}, false
}

func (a *app) getRecords(ctx context.Context, c *cobra.Command, node *client.Client, which recordKind, name string) error {
	shown, err := which.find(ctx, node, name)
	if err != nil {
		return err
	}
	if a.format == formatName {
		return a.print(c, nil, func(t *table) {
			for _, name := range shown.names {
				t.line(strings.TrimSuffix(which.plural, "s") + "/" + name)
			}
		})
	}
	if name != "" {
		return a.print(c, shown.items[0], shown.show)
	}
	return a.print(c, map[string]any{"items": shown.items}, shown.show)
}

// kindNames returns the sorted names of all kinds that get can show.
func kindNames() []string {
	var names []string
	for _, k := range manifest.Kinds() {
		names = append(names, k.PluralNoun())
	}
	for _, r := range recordKinds() {
		names = append(names, r.plural)
	}
	slices.Sort(names)
	return names
}

// kindArgs validates the number of a command's arguments, and requires the first one to be a kind of resource that can be applied.
func kindArgs(least, most int, what string) cobra.PositionalArgs {
	return func(c *cobra.Command, given []string) error {
		if err := args(least, most, what)(c, given); err != nil {
			return err
		}
		if r, ok := findRecordKind(given[0]); ok {
			if r.plural == "groups" {
				return usagef("groups are read-only and cannot be applied or deleted: change them at the identity provider")
			}
			return usagef("%s are read-only and cannot be applied or deleted: use `sallyport revoke` to end access", r.plural)
		}
		if _, err := manifest.ParseKind(given[0]); err != nil {
			return usageError{err.Error()}
		}
		return nil
	}
}

// shownArgs validates the number of a command's arguments, and requires the first one to be a kind that get can show, read-only kinds
// included.
func shownArgs(least, most int, what string) cobra.PositionalArgs {
	return func(c *cobra.Command, given []string) error {
		if len(given) > 0 {
			_, isRecord := findRecordKind(given[0])
			if _, err := manifest.ParseKind(given[0]); err != nil && !isRecord {
				return usagef("there is no kind %q: give one of %s", given[0], strings.Join(kindNames(), ", "))
			}
		}
		return args(least, most, what)(c, given)
	}
}
