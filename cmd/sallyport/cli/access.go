package cli

import (
	"context"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/sallyport-gateway/sallyport/api/client"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/internal/mcp/toolname"
)

func (a *app) access() *cobra.Command {
	return a.group("access", "Give, remove, restrict, show or export access to servers and tools",
		a.accessGive(), a.accessRemove(), a.accessRestrict(), a.accessMatrix(), a.accessExport())
}

// accessFlags holds the flags that giving and removing share.
type accessFlags struct {
	holder      wire.Holder
	message     string
	dryRun, yes bool
}

// add adds all flags. hint follows the error about a missing holder.
func (f *accessFlags) add(c *cobra.Command, hint string) {
	addHolderFlags(c, &f.holder)
	f.addTerms(c)
	c.Args = cobra.MatchAll(c.Args, func(*cobra.Command, []string) error {
		if kind, _ := f.holder.Principal(); kind == "" {
			return usagef("give exactly one of --group, --user, --agent, --role and --everyone-at%s", hint)
		}
		return nil
	})
}

func addHolderFlags(c *cobra.Command, holder *wire.Holder) {
	flags := c.Flags()
	flags.Var(onceValue{&holder.Group}, "group", "a group, by its name or as IDP#NAME")
	flags.Var(onceValue{&holder.User}, "user", "a person, by email address, login or id")
	flags.Var(onceValue{&holder.Agent}, "agent", "an agent")
	flags.Var(onceValue{&holder.Role}, "role", "the members of a role")
	flags.Var(onceValue{&holder.EveryoneAt}, "everyone-at", "all users of this identity provider, including guests")
}

// addTerms adds the flags that do not name a holder.
func (f *accessFlags) addTerms(c *cobra.Command) {
	flags := c.Flags()
	flags.StringVarP(&f.message, "message", "m", "", "reason for the change, for the history and the audit log")
	flags.BoolVar(&f.dryRun, "dry-run", false, "show the effect and the edits, and change nothing")
	flags.BoolVar(&f.yes, "yes", false, "do not ask for confirmation")
}

// onceValue is a string flag that cannot be repeated. With a plain one, "--user ann --user bob" would silently leave ann her access.
type onceValue struct{ text *string }

func (v onceValue) Set(text string) error {
	if *v.text != "" {
		return usagef("it is given twice: run the command once for each")
	}
	*v.text = text
	return nil
}

func (v onceValue) String() string { return *v.text }
func (onceValue) Type() string     { return "string" }

// splitTarget reads UPSTREAM or UPSTREAM/TOOL.
func splitTarget(text string) (upstream, tool string, err error) {
	upstream, tool, hasTool := strings.Cut(toolname.Canonical(text), "/")
	if upstream == "" || (hasTool && tool == "") {
		return "", "", usagef("%q names no server or tool: write SERVER or SERVER/TOOL", text)
	}
	return upstream, tool, nil
}

func (a *app) accessGive() *cobra.Command {
	var f accessFlags
	var g wire.Grant
	c := streamingCommand(&cobra.Command{
		Use:   "give SERVER[/TOOL]...",
		Short: "Let a group, a person, an agent or everyone use a server",
		Long: `Give access to all tools, prompts and resources of a server, or to some of its tools. In TOOL, * is a wildcard. The command
previews the resulting access, and at a terminal asks for confirmation.

The access is stored as a separate policy. Repeating the command replaces that policy's --until and --hosted-domain, and keeps any
approval requirement.

For an agent's CI jobs or pods, --claim ref=refs/heads/main gives the access only to those with that claim. With
--own repo=repository, the argument repo must equal the job's claim repository, and no prompts or resources are given.`,
		Args: args(1, -1, "a server, or some of its tools"),
	}, func(ctx context.Context, c *cobra.Command, node *client.Client, targets []string) error {
		for _, name := range []string{"until", "approver-group", "hosted-domain"} {
			if flag := c.Flag(name); flag.Changed && flag.Value.String() == "" { // an unset variable must not widen the access
				return usagef("--%s is empty: give a value, or omit the flag", name)
			}
		}
		g.Holder = f.holder
		g.Until = client.ResolveUntil(g.Until, time.Now())
		for _, text := range targets {
			upstream, tool, err := splitTarget(text)
			switch {
			case err != nil:
				return err
			case g.Upstream != "" && g.Upstream != upstream:
				return usagef("%s and %s are two servers: run the command once for each", g.Upstream, upstream)
			case tool == "":
				tool = "*"
				g.PromptsAndResources = !g.ReadOnly
			}
			g.Upstream, g.Tools = upstream, append(g.Tools, tool)
		}
		return a.changeAccess(ctx, c, f, func(ctx context.Context, terms wire.AccessTerms, dryRun bool) (wire.AccessAnswer, error) {
			return node.GiveAccess(ctx, wire.GrantRequest{Grant: g, AccessTerms: terms}, dryRun)
		})
	})
	f.add(c, "")
	c.Flags().StringVar(&g.Until, "until", "", "last day of access, such as 2027-03-31 (UTC), or a duration, such as 14d")
	c.Flags().BoolVar(&g.ReadOnly, "read-only", false, "give only the tools that the server now marks read-only, and no prompts or resources")
	c.Flags().Var(onceValue{&g.ApproverGroup}, "approver-group", "make each tool call wait until a member of this group approves it")
	c.Flags().StringVar(&g.HostedDomain, "hosted-domain", "", "your Workspace domain, if --everyone-at names Google")
	c.Flags().Var(pairsValue{&g.Claims}, "claim", "give the access only to workloads whose token has this claim; may be repeated")
	c.Flags().Var(pairsValue{&g.Own}, "own", "an argument, and the workload's claim that it must equal; may be repeated")
	c.Flags().BoolVar(&g.LiftException, "lift-exception", false, "only remove the rule that denies this access; add no allow rule")
	return c
}

func (a *app) accessRemove() *cobra.Command {
	var f accessFlags
	var allowUnknown, exception bool
	c := streamingCommand(&cobra.Command{
		Use:   "remove SERVER[/TOOL]",
		Short: "Remove access to a server or a tool from a group, a person, an agent or everyone",
		Long: `Remove the caller from the rules that give it this access. If a person or agent would keep the access through a group, a
role or a wider rule, the command adds a deny rule (an exception) for them alone. Taking one tool from a group, role or identity
provider with wider access also adds a deny rule. The command previews the remaining access, and at a terminal asks for
confirmation.

The server or the caller may have been deleted. Write a group or person of a deleted identity provider as IDP#NAME.`,
		Args: args(1, 1, "a server or a tool"),
	}, func(ctx context.Context, c *cobra.Command, node *client.Client, targets []string) error {
		upstream, tool, err := splitTarget(targets[0])
		if err != nil {
			return err
		}
		w := wire.Withdrawal{Holder: f.holder, Upstream: upstream, Tool: tool, AllowUnknown: allowUnknown, Exception: exception}
		return a.changeAccess(ctx, c, f, func(ctx context.Context, terms wire.AccessTerms, dryRun bool) (wire.AccessAnswer, error) {
			return node.RemoveAccess(ctx, wire.WithdrawalRequest{Withdrawal: w, AccessTerms: terms}, dryRun)
		})
	})
	f.add(c, ", or take a tool from all people and agents with `sallyport tool off`")
	c.Flags().BoolVar(&allowUnknown, "allow-unknown", false, "add a deny rule even for an unknown caller or tool")
	c.Flags().BoolVar(&exception, "exception", false, "add a deny rule and keep the allow rules; use this if a pipeline manages them")
	return c
}

type accessRequest func(ctx context.Context, terms wire.AccessTerms, dryRun bool) (wire.AccessAnswer, error)

// changeAccess previews a change, asks if it must, and makes exactly the change of the preview.
func (a *app) changeAccess(ctx context.Context, c *cobra.Command, f accessFlags, request accessRequest) error {
	send := func(digest string, dryRun bool) (wire.AccessAnswer, error) {
		ctx, cancel := context.WithTimeout(ctx, requestTimeout)
		defer cancel()
		return request(ctx, wire.AccessTerms{Digest: digest, Message: f.message}, dryRun)
	}
	answer, err := send("", f.dryRun || !f.yes)
	if err != nil {
		return err
	}
	notePreview(c, answer.Preview)
	if err := noteChange(c, answer.ChangeAnswer, false); err != nil {
		return err
	}
	if !f.dryRun && !f.yes {
		switch {
		case len(answer.Preview.Exceptions) > 0: // the node refuses the change
		case isAttended(c):
			err = confirm(c, "make this change")
		case answer.Preview.EndsApproval:
			err = usagef("nothing was changed, because calls would no longer wait for approval: give --yes to accept that")
		}
		if err != nil {
			return err
		}
		if answer, err = send(answer.Digest, false); err != nil {
			return err
		}
		if answer.Revision != "" {
			note(c, "recorded as revision %s", answer.Revision)
		}
	}
	return a.printAccessChange(c, answer, f.dryRun)
}

func notePreview(c *cobra.Command, p *wire.AccessPreview) {
	note(c, "%s", p.Summary)
	for _, o := range p.Outcomes {
		note(c, "  %s: %s", o.Who(), o.Description)
	}
	for _, remark := range p.Remarks {
		note(c, "note: %s", remark)
	}
	for _, caveat := range p.Caveats {
		note(c, "warning: %s", caveat)
	}
	for _, name := range p.Exceptions {
		note(c, "warning: To end the exception in policy %s, repeat this with --lift-exception.", name)
	}
}

func (a *app) printAccessChange(c *cobra.Command, answer wire.AccessAnswer, dryRun bool) error {
	results, suffix := resultsOf(answer.ChangeAnswer), ""
	if dryRun {
		suffix = " (dry run)"
		if err := addDiffs(results, answer.Items, func(int) string { return "afterwards" }); err != nil {
			return err
		}
	}
	return a.print(c, answer, func(t *table) {
		for _, r := range results {
			t.line(r.reference() + " " + r.Outcome + suffix)
			r.printDetails(t)
		}
	})
}
