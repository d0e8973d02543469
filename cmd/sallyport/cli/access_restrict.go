package cli

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/sallyport-gateway/sallyport/api/client"
	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/internal/mcp/toolname"
	"github.com/sallyport-gateway/sallyport/internal/timetext"
)

func (a *app) accessRestrict() *cobra.Command {
	var r client.Restriction
	var e fieldEdit
	var limits []string
	c := streamingCommand(&cobra.Command{
		Use:   "restrict SERVER[/TOOL]... (--unless LIMIT | --unless-claim NAME=VALUE | --after SERVER[/TOOL] --within DURATION)",
		Short: "Limit the arguments of tools, or restrict calls for a time after certain other calls",
		Long: `Refuse some calls, whatever other rules permit. In TOOL, * is a wildcard. The rule applies to everyone, unless a flag names the
callers.

With --unless, a tool call is refused unless it has each named argument, within its limits. LIMIT is ARGUMENT.max=NUMBER,
ARGUMENT.min=NUMBER, ARGUMENT.in=VALUE,VALUE, ARGUMENT.like=PATTERN or ARGUMENT.claim=CLAIM, such as limit.max=100.

With --unless-claim, a call is refused unless it comes from a CI job or pod with that claim, such as ref=refs/heads/main.

With --after, calls are refused only for a time after the same caller has used certain other servers or tools. With --ask, a tool
call then waits for an approval instead.

The rule is stored as a separate policy, which "sallyport delete policy" removes. Repeating the command replaces that policy's
--within, --ask and --shadow, and the bounds that you give. Other bounds stay, and so do callers and tools that were added to it.
Limits on a different set of arguments or claims go into another policy, and both apply.`,
		Args: args(1, -1, "a server, or some of its tools"),
	}, func(ctx context.Context, c *cobra.Command, node *client.Client, targets []string) error {
		r.Guarded = targets
		drafting, cancel := context.WithTimeout(ctx, requestTimeout)
		defer cancel()
		draft, summary, err := node.DraftRestriction(drafting, r)
		if err != nil {
			return err
		}
		note(c, "%s", summary)
		e.ResourceName = wire.ResourceName{Kind: manifest.KindPolicy, Name: draft.Resource.Head().Metadata.Name}
		return a.writeDraft(ctx, c, node, &e, draft)
	})
	flags := c.Flags()
	flags.StringArrayVar(&limits, "unless", nil, "limit on an argument within which calls pass, such as limit.max=100; may be repeated")
	flags.Var(pairsValue{&r.UnlessClaims}, "unless-claim", "claim of the workloads whose calls pass; may be repeated")
	flags.StringArrayVar(&r.After, "after", nil, "server or tool whose use sets off the rule; may be repeated")
	timetext.DurationFlag(flags, &r.Within, "within", 0, "how long the rule applies after such a use, from 10s to 7d")
	flags.Var(onceValue{&r.Approver}, "ask", `ask instead of refusing: "user" for the person's own confirmation, or the role that approves`)
	addHolderFlags(c, &r.Holder)
	flags.StringVar(&r.Name, "name", "", "name of the new policy")
	flags.BoolVar(&r.Shadow, "shadow", false, "only report in the audit log what the rule would do")
	flags.BoolVar(&e.dryRun, "dry-run", false, "show the change without making it")
	c.PreRunE = func(c *cobra.Command, targets []string) (err error) {
		for _, name := range []string{"ask", "group", "user", "agent", "role", "everyone-at"} {
			if flag := c.Flag(name); flag.Changed && flag.Value.String() == "" { // an unset variable must not restrict everyone
				return usagef("--%s is empty: give a value, or omit the flag", name)
			}
		}
		hasAfter := len(r.After) > 0
		isServer := func(target string) bool { return !strings.Contains(toolname.Canonical(target), "/") }
		switch {
		case !hasAfter && len(limits)+len(r.UnlessClaims) == 0:
			return usagef("give --unless, such as --unless limit.max=100, --unless-claim, or both --after and --within, such as " +
				"--after hr --within 1h")
		case hasAfter != (r.Within != 0):
			return usagef("give both --after and --within, such as --after hr --within 1h")
		case !hasAfter && r.Approver != "":
			return usagef("--ask needs --after: to ask about calls outside a limit at any time, write approval.unless in an allow rule")
		case len(r.UnlessClaims) > 0 && r.Approver != "":
			return usagef("--unless-claim cannot be used with --ask: run the command once for each")
		case len(limits) > 0 && slices.ContainsFunc(targets, isServer):
			return usagef("--unless applies only to tools: name them as SERVER/TOOL, such as crm/search_*")
		}
		r.Unless, err = parseLimits(limits)
		return err
	}
	return c
}

// parseLimits reads the values of --unless, which are written like the assignments of "sallyport set".
func parseLimits(texts []string) (map[string]manifest.Argument, error) {
	limits := map[string]manifest.Argument{}
	for _, text := range texts {
		path, value, _ := strings.Cut(text, "=")
		dot := strings.LastIndexByte(path, '.')
		if dot <= 0 || value == "" {
			return nil, usagef("--unless %s is not a limit: write ARGUMENT.max=NUMBER, or min, in, like or claim, such as limit.max=100", text)
		}
		name, field := path[:dot], path[dot+1:]
		limit := limits[name]
		var err error
		switch field {
		case "min":
			err = limit.Min.UnmarshalText([]byte(value))
		case "max":
			err = limit.Max.UnmarshalText([]byte(value))
		case "in":
			limit.In = append(limit.In, manifest.SplitList(value)...)
		case "like":
			limit.Like = value
		case "claim":
			limit.Claim = value
		default:
			err = errors.New("must end in .min, .max, .in, .like or .claim")
		}
		if err != nil {
			return nil, usagef("--unless %s %s", path, err)
		}
		limits[name] = limit
	}
	return limits, nil
}
