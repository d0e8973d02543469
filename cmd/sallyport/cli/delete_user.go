package cli

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/sallyport-gateway/sallyport/api/client"
)

// erasure is the result of `delete user`.
type erasure struct {
	User    string `json:"user"`
	Outcome string `json:"outcome"`
}

// namesUser reports whether the arguments of delete name a user.
func namesUser(args []string) bool {
	if len(args) != 2 {
		return false
	}
	kind, ok := findRecordKind(args[0])
	return ok && kind.plural == "users"
}

// eraseUser erases a user's personal data. block disables the user first.
func (a *app) eraseUser(ctx context.Context, c *cobra.Command, node *client.Client, name string, change client.Change, block bool) error {
	lookup, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	user, err := node.User(lookup, name)
	if err != nil {
		return err
	}
	if !change.Yes && isAttended(c) && (user.Disabled || block) {
		note(c, "user %s has the name %q and the email address %q", user.ID, user.Name, user.Email)
		if err := confirm(c, "erase user "+user.ID); err != nil {
			return err
		}
	}
	ctx, cancel = context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	if err := node.EraseUser(ctx, user.ID, change.Message, block); err != nil {
		return err
	}
	note(c, "note: the id stays, so that the user remains suspended. Audit logs, backups and Raft entries that are not yet compacted "+
		"are untouched")
	return a.print(c, erasure{User: user.ID, Outcome: "erased"}, func(t *table) { t.line("user/" + user.ID + " erased") })
}
