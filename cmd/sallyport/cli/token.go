package cli

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/sallyport-gateway/sallyport/api/client"
	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/internal/timetext"
	"github.com/sallyport-gateway/sallyport/node/admin/tokenref"
)

func (a *app) token() *cobra.Command {
	return a.group("token", "Issue, rotate, revoke and list tokens", a.tokenIssue(), a.tokenRotate(), a.tokenRevoke(), a.tokenList())
}

func (a *app) tokenIssue() *cobra.Command {
	var agent, user, role, team, name string
	var ttl time.Duration
	var upstreams []string
	c := adminCommand(&cobra.Command{
		Use:   "issue --agent NAME [--user USER] | --admin ROLE [--team NAME]",
		Short: "Issue a token; it is shown only once",
		Long: `Issue a token. It is shown only once.

With --user, the agent acts for that user and uses their connected accounts. Name the user by verified email address or id
(IDP#SUB). An id works even before their first sign-in.

On a voter's machine no admin token is needed, even if all have expired:
  sallyport token issue --admin owner --data-dir DIR`,
		Args: noArgs,
	}, func(ctx context.Context, c *cobra.Command, node *client.Client, _ []string) error {
		if role != "" {
			issued, err := node.IssueAdminToken(ctx,
				wire.AdminTokenRequest{Role: wire.Role(role), Team: team, Name: name, TTL: manifest.Duration(ttl)})
			if err != nil {
				return err
			}
			note(c, "admin token %s (%s), expires %s", issued.ID, roleOf(&issued.AdminToken), formatTime(issued.Expires))
			return a.print(c, issued, func(t *table) { t.line(issued.Text) })
		}
		issued, err := node.IssueToken(ctx,
			wire.TokenRequest{Agent: agent, User: user, TTL: manifest.Duration(ttl), Upstreams: upstreams, Name: name})
		if err != nil {
			return err
		}
		noteIssued(c, issued.Token)
		return a.print(c, issued, func(t *table) { t.line(issued.Text) })
	})
	c.PreRunE = func(*cobra.Command, []string) error {
		switch {
		case (agent == "") == (role == ""):
			return usagef("give one of --agent NAME, for a gateway token, and --admin ROLE, for an admin token")
		case role != "" && len(upstreams) > 0:
			return usagef("--server requires --agent: admin tokens cannot call servers")
		case role != "" && user != "":
			return usagef("--user requires --agent: an admin token cannot act for a user")
		case (role == string(wire.RoleTeam)) != (team != ""):
			return usagef("give --admin team and --team NAME together")
		case ttl < 0:
			return usagef("--ttl %s must not be negative", ttl)
		}
		return nil
	}
	c.Flags().StringVar(&agent, "agent", "", "agent that the gateway token is for")
	c.Flags().StringVar(&user, "user", "", "user for whom the agent acts with the token: IDP#SUB, or a verified email address")
	c.Flags().StringArrayVar(&upstreams, "server", nil, "limit the gateway token to this server; may be repeated"+alsoUpstream)
	choiceFlag(c, &role, "admin", "role of an admin token", "viewer", "auditor", "operator", "security", "owner", "backup", "team")
	c.Flags().StringVar(&team, "team", "", "with --admin team: the team that the token is for")
	c.Flags().StringVar(&name, "name", "", "name that identifies the token, such as its holder or machine")
	timetext.DurationFlag(
		c.Flags(), &ttl, "ttl", 0,
		"lifetime (default: 90d); admin tokens default to 24h, or to 1h if you authenticate only through --data-dir",
	)
	return c
}

func noteIssued(c *cobra.Command, t wire.Token) {
	whose := "agent " + t.Agent
	if t.User != "" {
		whose += " for user " + t.User
	}
	note(c, "gateway token %s of %s, expires %s", t.ID, whose, formatTime(t.Expires))
}

func (a *app) tokenRotate() *cobra.Command {
	var reference string
	var overlap time.Duration
	c := adminCommand(&cobra.Command{
		Use:   "rotate ID",
		Short: "Replace a gateway token; the new one is shown only once",
		Long: `Replace a gateway token. The new one is shown only once.

It has the same agent, user, servers, name and lifetime. The old token expires after --overlap.`,
		Args: args(1, 1, "the id of a gateway token"),
	}, func(ctx context.Context, c *cobra.Command, node *client.Client, _ []string) error {
		rotated, err := node.RotateToken(ctx, reference, overlap)
		if err != nil {
			return err
		}
		noteIssued(c, rotated.Token)
		note(c, "the old token %s expires %s", rotated.Old.ID, formatTime(rotated.Old.Expires))
		return a.print(c, rotated, func(t *table) { t.line(rotated.Text) })
	})
	c.PreRunE = func(_ *cobra.Command, given []string) (err error) {
		if overlap < 0 {
			return usagef("--overlap %s must not be negative", overlap)
		}
		reference, err = tokenReference(given[0])
		return err
	}
	timetext.DurationFlag(c.Flags(), &overlap, "overlap", 24*time.Hour, "how long the old token stays valid")
	return c
}

func (a *app) tokenRevoke() *cobra.Command {
	r := wire.RevocationRequest{Kind: "token"}
	c := adminCommand(&cobra.Command{
		Use:   "revoke ID",
		Short: `Revoke a token, like "revoke token ID"`,
		Args:  args(1, 1, "the id of a token"),
	}, func(ctx context.Context, c *cobra.Command, node *client.Client, _ []string) error {
		return a.submitRevocation(ctx, c, node, r)
	})
	c.PreRunE = func(_ *cobra.Command, given []string) (err error) {
		r.ID = given[0] // the node verifies a token's value before it revokes anything
		_, err = tokenReference(r.ID)
		return err
	}
	revocationFlags(c, &r.Reason, &r.Wait)
	withIssuedFlag(c, &r.WithIssued)
	return c
}

// tokenReference converts a token's id, its name or the token itself into a reference that is safe to send to a node.
func tokenReference(text string) (string, error) {
	reference, err := tokenref.From(text)
	if err != nil {
		return "", usageError{err.Error()}
	}
	return reference, nil
}

// note prints a line to stderr, which keeps stdout for the result.
func note(c *cobra.Command, format string, args ...any) {
	fmt.Fprintln(c.ErrOrStderr(), escapeInvisible(fmt.Sprintf(format, args...), ""))
}

func (a *app) tokenList() *cobra.Command {
	var which client.TokenQuery
	var admin bool
	c := adminCommand(&cobra.Command{
		Use:   "list",
		Short: "List tokens, without their secrets",
		Args:  noArgs,
	}, func(ctx context.Context, c *cobra.Command, node *client.Client, _ []string) error {
		if admin {
			tokens, err := node.AdminTokens(ctx)
			if err != nil {
				return err
			}
			return a.print(c, map[string]any{"items": tokens}, func(t *table) { adminTokenTable(t, tokens) })
		}
		tokens, err := node.Tokens(ctx, which)
		if err != nil {
			return err
		}
		noteUnknownUser(ctx, c, node, which.User, len(tokens))
		if len(tokens) == 0 && which.User != "" {
			note(c, "the apps through which a user signs in have no gateway token: `sallyport describe user` lists them")
		}
		return a.print(c, map[string]any{"items": tokens}, func(t *table) { tokenTable(t, tokens) })
	})
	c.Flags().StringVar(&which.Agent, "agent", "", "only tokens of this agent")
	c.Flags().StringVar(&which.User, "user", "", "only tokens for this user"+userForms)
	c.Flags().BoolVar(&admin, "admin", false, "list admin tokens instead of gateway tokens")
	c.PreRunE = func(*cobra.Command, []string) error {
		switch {
		case admin && which.Agent != "":
			return usagef("--agent and --admin cannot be used together: admin tokens have no agent")
		case admin && which.User != "":
			return usagef("--user and --admin cannot be used together: admin tokens have no user")
		}
		return nil
	}
	return c
}

// roleOf returns the role of an admin token, with its team if it has one.
func roleOf(t *wire.AdminToken) string {
	if t.Team != "" {
		return string(t.Role) + "/" + t.Team
	}
	return string(t.Role)
}

func adminTokenTable(t *table, tokens []*wire.AdminToken) {
	t.row("ID", "ROLE", "NAME", "STATE", "CREATED", "EXPIRES", "HOLDER")
	for _, k := range tokens {
		t.row(k.ID, roleOf(k), k.Name, string(k.State), formatTime(k.Created), formatTime(k.Expires), cmp.Or(k.User, k.Workload))
	}
}

func tokenTable(t *table, tokens []*wire.Token) {
	t.row("TOKEN", "AGENT", "USER", "STATE", "SERVERS", "CREATED", "EXPIRES", "LAST USED", "NAME", "REMARK")
	for _, k := range tokens {
		upstreams := "all"
		if len(k.Upstreams) > 0 {
			upstreams = strings.Join(k.Upstreams, ",")
		}
		t.row(k.ID, k.Agent, nameWithID(k.UserName, k.User), string(k.State), upstreams, formatTime(k.Created), formatTime(k.Expires),
			formatTime(k.LastUsed), k.Name, remarkOn(k))
	}
}

// remarkOn returns the REMARK cell of a token: its origin, its replacement, or the reason to rotate it.
func remarkOn(t *wire.Token) string {
	switch {
	case t.PauseCause != "" && t.SelfIssued:
		return "created by the user; " + t.PauseCause
	case t.PauseCause != "":
		return t.PauseCause
	case t.SelfIssued:
		return "created by the user"
	case t.ReplacedBy != "":
		return "replaced by " + t.ReplacedBy
	case t.SeenBy != "" && t.State == wire.TokenActive:
		return "seen by " + t.SeenBy + ", who has left: rotate it"
	}
	return ""
}
