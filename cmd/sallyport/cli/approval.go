package cli

import (
	"cmp"
	"context"
	"strings"

	"github.com/spf13/cobra"

	"github.com/sallyport-gateway/sallyport/api/client"
	"github.com/sallyport-gateway/sallyport/api/wire"
)

func (a *app) approval() *cobra.Command {
	var which client.ApprovalQuery
	list := adminCommand(&cobra.Command{
		Use:   "list",
		Short: "List requests for approval, without their arguments",
		Long: `List the open and recent requests for approval, newest first.

No token can approve a call or read its arguments. Approvers open the request's link in a browser instead.

A used approval shows its call's outcome: ok, error, input_required, not_sent or unknown. "unknown" means that the call is still
running, or may have run. Requests are deleted an hour after they expire, or when a backup is restored.`,
		Args: noArgs,
	}, func(ctx context.Context, c *cobra.Command, node *client.Client, _ []string) error {
		approvals, err := node.Approvals(ctx, which)
		if err != nil {
			return err
		}
		noteUnknownUser(ctx, c, node, which.User, len(approvals))
		return a.print(c, map[string]any{"items": approvals}, func(t *table) { approvalTable(t, approvals) })
	})
	list.Flags().StringVar(&which.Status, "status", "", "only requests that are pending, approved, denied, used, expired, void or withdrawn")
	list.Flags().StringVar(&which.Agent, "agent", "", "only requests of this agent")
	list.Flags().StringVar(&which.User, "user", "", "only requests for this user"+userForms)
	withdraw := adminCommand(&cobra.Command{
		Use:   "withdraw ID",
		Short: "Withdraw a pending or approved request, so that its call is not made",
		Args:  args(1, 1, "the id of a request"),
	}, func(ctx context.Context, c *cobra.Command, node *client.Client, args []string) error {
		withdrawn, err := node.WithdrawApproval(ctx, args[0])
		if err != nil {
			return err
		}
		return a.print(c, &withdrawn, func(t *table) { t.line("approval/" + withdrawn.ID + " withdrawn") })
	})
	return a.group("approval", "List and withdraw the calls that need a user's approval", list, withdraw)
}

func approvalTable(t *table, list []*wire.CallApproval) {
	t.row("ID", "STATUS", "WHO", "USER", "TOOL", "APPROVERS", "DECIDED BY", "OUTCOME", "EXPIRES", "LINK")
	for _, a := range list {
		var deciders []string
		for _, d := range a.Decisions {
			deciders = append(deciders, cmp.Or(d.UserName, d.User))
		}
		var expires, link string
		if a.Status.IsOpen() {
			expires, link = formatTime(a.Expires), a.URL
		}
		t.row(a.ID, string(a.Status), cmp.Or(a.Caller, a.Agent), a.User, a.Upstream+"/"+a.Tool, strings.Join(a.Approvers, ","),
			strings.Join(deciders, ","), string(a.Outcome), expires, link)
	}
}
