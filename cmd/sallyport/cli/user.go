package cli

import (
	"context"
	"errors"
	"net/http"

	"github.com/spf13/cobra"

	"github.com/sallyport-gateway/sallyport/api/client"
	"github.com/sallyport-gateway/sallyport/api/wire"
)

// userForms ends the help text of a flag that names a user.
const userForms = ": IDP#SUB, an email address or a login"

// callerForms replaces userForms in filters of past calls.
const callerForms = ": IDP#SUB, an email address, a login or a full name"

func userTable(t *table, users []*wire.User) {
	t.row("USER", "NAME", "EMAIL", "LAST LOGIN", "AGE", "STATE", "ACCOUNT")
	for _, u := range users {
		t.row(u.ID, u.Name, u.Email, formatTime(u.LastLogin), age(u.Created), string(u.EffectiveStatus()), string(u.Account))
	}
}

// nameWithID returns a table cell for a user, such as "Ada Example (corp#00u7)".
func nameWithID(name, id string) string {
	if name == "" {
		return id
	}
	return name + " (" + id + ")"
}

// noteUnknownUser explains an empty result for an id that matches no user. Nodes accept such an id, since its user may have been deleted.
func noteUnknownUser(ctx context.Context, c *cobra.Command, node *client.Client, user string, results int) {
	if user == "" || results > 0 {
		return
	}
	_, err := node.User(ctx, user)
	if refused, ok := errors.AsType[*wire.Error](err); ok && refused.Status == http.StatusNotFound {
		note(c, "warning: %s", err)
	}
}
