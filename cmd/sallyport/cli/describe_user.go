package cli

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/sallyport-gateway/sallyport/api/client"
	"github.com/sallyport-gateway/sallyport/api/wire"
)

// describeUser answers "my tool does not work". The long list of what the user may use comes last.
func (a *app) describeUser(ctx context.Context, c *cobra.Command, node *client.Client, name string) error {
	user, err := node.User(ctx, name)
	if err != nil {
		return err
	}
	d := description{Resource: &user}
	if problems, err := node.UserProblems(ctx, user.ID); err != nil { // an older node has none to offer
		note(c, "the user's problems are not shown: %s", err)
	} else {
		d.Problems = &problems
	}
	d.Access = readAccess(ctx, c, node, client.AccessQuery{User: user.ID})
	d.Tokens, err = node.Tokens(ctx, client.TokenQuery{User: user.ID})
	if err != nil {
		return err
	}
	d.Credentials, err = node.Credentials(ctx, client.CredentialQuery{User: user.ID})
	if err != nil {
		return err
	}
	return a.print(c, d, func(t *table) { userReport(t, &user, d) })
}

func userReport(t *table, user *wire.User, d description) {
	userSummary(t, user)
	if d.Problems != nil {
		t.section("Needs attention:")
		findingLines(t, d.Problems)
	}
	leftoverLines(t, user.Leftovers)
	if len(d.Credentials) > 0 {
		t.section("Accounts:")
		accountTable(t, d.Credentials)
	}
	if d.Problems != nil && len(d.Problems.NotConnected) > 0 {
		t.section("No account is connected yet at: " + strings.Join(d.Problems.NotConnected, ", "))
	}
	if len(user.Clients) > 0 {
		t.section("Apps:")
		t.row("ID", "APP", "AGENT", "SINCE", "EXPIRES")
		for _, granted := range user.Clients {
			t.row(granted.ID, cmp.Or(granted.App, granted.Client), granted.Agent, formatTime(granted.Created), formatTime(granted.Expires))
		}
	}
	if len(d.Tokens) > 0 {
		t.section("Tokens of agents that act for the user:")
		tokenTable(t, d.Tokens)
	}
	if d.Problems != nil && len(d.Problems.Calls) > 0 {
		t.section("Latest denials and failures:")
		problemCallLines(t, d.Problems.Calls)
	}
	if d.Access != nil {
		t.section("May use:")
		accessTable(t, d.Access)
	}
}

func userSummary(t *table, u *wire.User) {
	t.row("user", u.ID)
	for _, field := range [][2]string{{"name", u.Name}, {"email", u.Email}, {"login", u.Login}} {
		if field[1] != "" {
			t.row(field[0], field[1])
		}
	}
	t.row("status", u.StateLabel())
	t.row("last sign-in", formatTime(u.LastLogin))
	if u.Account != "" {
		t.row("directory entry", string(u.Account))
	}
	if u.Today.PerDay > 0 {
		t.row("calls today", fmt.Sprintf("%d of %d used or reserved", u.Today.Reserved, u.Today.PerDay))
	}
	if u.Groups != nil {
		t.row("groups", groupsText(u.Groups))
	}
}

// groupsText returns a user's groups with their source, or the reason why they are unknown.
func groupsText(g *wire.UserGroups) string {
	if g.Unknown != "" {
		return "unverified: " + g.Unknown
	}
	text := cmp.Or(strings.Join(g.Names, ", "), "none") + " (from " + g.Describe()
	if !g.Time.IsZero() {
		text += " at " + formatTime(g.Time)
	}
	if len(g.Doubtful) > 0 {
		return text + "); unverified, so only their restrictions apply: " + strings.Join(g.Doubtful, ", ")
	}
	return text + ")"
}

func findingLines(t *table, problems *wire.UserProblems) {
	switch {
	case len(problems.Findings) == 0 && len(problems.Calls) > 0:
		t.line("  no lasting obstacle was found, but some calls were denied or failed: see below")
	case len(problems.Findings) == 0:
		t.line("  nothing was found")
	}
	for _, f := range problems.Findings {
		t.line("  " + f.Message)
		t.line("    " + f.Remedy)
	}
	for _, text := range problems.Notes {
		t.line("  note: " + text)
	}
}

func leftoverLines(t *table, leftovers []wire.Leftover) {
	if len(leftovers) > 0 {
		t.section("Replace what the user may still know:")
	}
	for _, l := range leftovers {
		t.line("  " + l.Message)
		t.line("    " + l.Remedy)
	}
}

func accountTable(t *table, list []*wire.Credential) {
	t.row("CREDENTIAL", "STATE", "EXPIRES", "PROBLEM")
	for _, c := range list {
		t.row(c.ID, c.StateLabel(), expiry(c), credentialProblem(c))
	}
}

// problemCallLines prints each reason on a line of its own, because a table would cut it short on a terminal.
func problemCallLines(t *table, calls []wire.ProblemCall) {
	for _, call := range calls {
		r := call.Latest
		text := fmt.Sprintf("  %s  %s: %s", formatTime(r.Time), subjectOfCall(r), cmp.Or(r.Status, r.Decision))
		if call.Count > 1 {
			text += fmt.Sprintf(" %d times", call.Count)
		}
		t.line(text + ", by " + r.Caller)
		t.line("    " + r.Explanation())
		if len(call.MissingGroups) > 0 {
			t.line("    " + missingGroupsText(call.MissingGroups))
		}
	}
}

// missingGroupsText does not say that the user is no member, because their groups may be unknown.
func missingGroupsText(groups []string) string {
	if len(groups) == 1 {
		return "membership in the group " + groups[0] + " would permit it"
	}
	return "membership in any of these groups would permit it: " + strings.Join(groups, ", ")
}
