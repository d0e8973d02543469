package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"reflect"
	"slices"
	"strings"

	jsonv2 "github.com/go-json-experiment/json"
	"github.com/spf13/cobra"

	"github.com/sallyport-gateway/sallyport/api/client"
	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/internal/mcp/toolname"
	"github.com/sallyport-gateway/sallyport/internal/yamltext"
)

// maxRequest limits the file that `policy check -f` reads, in bytes.
const maxRequest = 1 << 20

func (a *app) policy() *cobra.Command {
	return a.group("policy", "Test policies and print their schema", a.policyCheck(), a.policyTest(), a.policySchema())
}

// checkedRequest pairs a request with the decision of the policies.
type checkedRequest struct {
	Request wire.PolicyRequest `json:"request"`
	wire.PolicyDecision
}

func (a *app) policyCheck() *cobra.Command {
	var path, agent, user, workload, tool string
	var claims manifest.Claims
	var groups, after []string
	var exitCode bool
	c := adminCommand(&cobra.Command{
		Use:   "check -f REQUEST | [--agent NAME] [--user USER] --tool SERVER/TOOL [NAME=VALUE...]",
		Short: "Show which policies decide a request, and why",
		Long: `Show which policies decide a request, and why. The file holds one or more requests (with --- between them), in YAML or JSON:

  agent: FinanceAgent      # with its own roles, or with roles: [...]
  user: corp#248289761001  # optional: the user for whom it acts;
                           # groups: ['corp#staff'] overrides theirs
  # or, for a CI job or pod, claims: {ref: refs/heads/main}
  tool: accounting/query_ledger
  # or upstream, item and action (prompts/get, resources/read)
  arguments: {limit: 100}
  after: [{tool: hr/salary, ago: 5m}]  # optional: earlier calls
  era: modern              # or legacy; and network: 10.0.0.7

A user is named by id, email address or login. The check uses the caller's actual groups and earlier calls, unless others are given.
Without an agent, it checks the user's own apps and personal tokens, and reports the most permissive result. It also names obstacles
outside the policies, such as a suspension or an account that is not connected. No call is made, and --exit-code considers only the
policies.

A pattern, such as accounting/query_*, tests each known tool that it matches.`,
		Args: args(0, -1, "arguments of the tool as NAME=VALUE"),
	}, func(ctx context.Context, c *cobra.Command, node *client.Client, given []string) error {
		var questions []wire.PolicyRequest
		var err error
		if path != "" {
			questions, err = readPolicyRequests(ctx, node, path, c.InOrStdin())
		} else {
			caller := wire.PolicyRequest{Agent: agent, User: user, Groups: groups, Workload: workload, Claims: claims}
			for _, earlier := range after {
				caller.After = append(caller.After, manifest.EarlierCall{Tool: earlier})
			}
			questions, err = requestFromFlags(ctx, node, caller, tool, given)
		}
		if err == nil {
			questions, err = expandToolPatterns(ctx, node, questions)
		}
		if err != nil {
			return err
		}
		results, denied := make([]checkedRequest, 0, len(questions)), false
		for _, question := range questions {
			d, err := node.CheckCall(ctx, &question)
			if err != nil {
				return err
			}
			results, denied = append(results, checkedRequest{question, d}), denied || !d.Allowed
		}
		if err := a.printDecisions(c, results, !toolname.IsPattern(tool)); err != nil || !exitCode || !denied {
			return err
		}
		return errDiffers
	})
	c.Flags().StringVarP(&path, "filename", "f", "", "file with requests, - for stdin")
	c.Flags().StringVar(&agent, "agent", "", "agent that calls the tool")
	c.Flags().StringVar(&user, "user", "", "user who calls, or for whom the agent acts"+userForms)
	c.Flags().StringArrayVar(&groups, "group", nil, "group to assume instead of the user's own, as IDP#NAME; may be repeated")
	c.Flags().Var(pairsValue{&claims}, "claim", "claim of the workload that acts as the agent; may be repeated")
	c.Flags().StringVar(&workload, "workload", "", "CI job or pod that acts as the agent, as IDP#SUB")
	c.Flags().StringVar(&tool, "tool", "", "tool that is called, as SERVER/TOOL")
	c.Flags().StringArrayVar(&after, "after", nil, "tool that the caller is assumed to have just called, as SERVER/TOOL; may be repeated")
	exitCodeFlag(c, &exitCode, "a request is denied or needs an approval")
	c.PreRunE = func(_ *cobra.Command, given []string) error {
		switch typed := agent+user+workload+tool != "" || len(given)+len(groups)+len(after)+len(claims) > 0; {
		case path == "" && !typed:
			return usagef("-f is missing: name a file with a request, or give --agent and --tool")
		case path != "" && typed:
			return usagef("-f and a request on the command line cannot be used together")
		case path == "" && (agent+user == "" || tool == ""):
			return usagef("give both --agent NAME and --tool SERVER/TOOL; --user can take the place of --agent")
		case len(groups) > 0 && user == "":
			return usagef("--group requires --user: only users have groups")
		}
		return nil
	}
	return c
}

// expandToolPatterns replaces each request for a pattern with one for each listed tool that matches it.
func expandToolPatterns(ctx context.Context, node *client.Client, questions []wire.PolicyRequest) (all []wire.PolicyRequest, err error) {
	for _, question := range questions {
		pattern := question.Upstream + "/" + question.Item
		if question.Action != "tools/call" || !toolname.IsPattern(pattern) {
			all = append(all, question)
			continue
		}
		tools, err := node.Tools(ctx, "")
		if err != nil {
			return nil, err
		}
		tools = slices.DeleteFunc(tools, func(t *wire.Tool) bool { return !toolname.Selects(pattern, t.Upstream, t.Name) })
		if len(tools) == 0 {
			return nil, fmt.Errorf("no tool that has been listed so far matches %s: fetch them with sallyport tool list SERVER", pattern)
		}
		for _, t := range tools {
			question.Upstream, question.Item = t.Upstream, t.Name
			all = append(all, question)
		}
	}
	return all, nil
}

// printDecisions prints the decisions with their requests. If mayOmitRequest is set, it prints a single decision without its request.
func (a *app) printDecisions(c *cobra.Command, results []checkedRequest, mayOmitRequest bool) error {
	if len(results) == 1 && mayOmitRequest {
		return a.print(c, results[0].PolicyDecision, func(t *table) { decisionLines(t, results[0].PolicyDecision, "") })
	}
	return a.print(c, map[string]any{"items": results}, func(t *table) {
		for _, r := range results {
			who := r.Request.Agent
			if r.Request.User != "" {
				who += " for " + r.Request.User
			}
			if r.Request.Workload != "" {
				who += " from " + r.Request.Workload
			}
			decisionLines(t, r.PolicyDecision, fmt.Sprintf(": %s by %s", r.Request.Upstream+"/"+r.Request.Item, who))
		}
	})
}

// decisionLines prints a policy decision and the description of the request (about) on one line, and then the reasons on indented lines.
func decisionLines(t *table, d wire.PolicyDecision, about string) {
	summary := d.Summary()
	if d.Allowed && len(d.Obstacles) > 0 {
		summary += " by the policies, but not usable now"
	}
	t.line(summary + about)
	for _, f := range d.Obstacles {
		t.line("  " + f.Message)
		t.line("    " + f.Remedy)
	}
	for _, p := range d.Policies {
		t.line("  by policy " + p)
	}
	if d.IsUserRefused() { // the rest repeats the obstacle, or follows from it
		return
	}
	for _, e := range d.Errors {
		t.line("  error in " + e)
	}
	for _, p := range d.Unmet {
		t.line("  the conditions of policy " + p + " do not hold")
	}
	for _, cause := range d.Causes {
		t.line("  " + cause)
	}
	if d.Groups != nil {
		t.line("  groups of user " + d.User + ": " + groupsText(d.Groups))
	}
	if len(d.MissingGroups) > 0 {
		t.line("  " + missingGroupsText(d.MissingGroups))
	}
	if d.Note != "" {
		t.line("  note: " + d.Note)
	}
	if g := d.MissingGrant; g != nil {
		kind, name := g.Principal()
		t.text(fmt.Sprintf("  this would permit it:\n    sallyport access give '%s/%s' --%s '%s'", g.Upstream, g.Tools[0], kind, name))
	} else if command := d.SuggestedRuleCommand(); command != "" {
		t.text("  this would permit it:\n    " + command)
	} else if cedar := d.SuggestedCedar(); cedar != "" {
		t.text("  this would permit it:\n    " + cedar)
	}
	if d.Shadow != "" {
		t.line("  with the policies in shadow mode it " + d.Shadow)
	}
}

func (a *app) policySchema() *cobra.Command {
	return adminCommand(&cobra.Command{
		Use:   "schema",
		Short: "Print the Cedar schema for policies",
		Args:  noArgs,
	}, func(ctx context.Context, c *cobra.Command, node *client.Client, _ []string) error {
		text, err := node.PolicySchema(ctx)
		if err != nil {
			return err
		}
		return a.print(c, wire.PolicySchema{Cedar: text}, func(t *table) { t.text(text) })
	})
}

// defaultPolicyRequest returns a request for `policy check` with the default action and the default MCP protocol generation (era).
func defaultPolicyRequest() wire.PolicyRequest {
	return wire.PolicyRequest{Action: "tools/call", Era: "modern"}
}

func requestFromFlags(
	ctx context.Context, node *client.Client, caller wire.PolicyRequest, tool string, pairs []string,
) ([]wire.PolicyRequest, error) {
	question := defaultPolicyRequest()
	question.Agent, question.User = caller.Agent, caller.User
	question.Workload, question.Claims = caller.Workload, caller.Claims
	question.Groups = caller.Groups
	question.After = caller.After
	tool, err := resolveAlias(ctx, node, tool)
	if err != nil {
		return nil, err
	}
	question.Upstream, question.Item, err = toolName(tool)
	if err != nil {
		return nil, err
	}
	arguments, err := toolArguments(pairs, "")
	question.Arguments = []byte(arguments)
	return []wire.PolicyRequest{question}, err
}

// writtenRequest is a request in a file, where tool can replace upstream and item.
type writtenRequest struct {
	wire.PolicyRequest
	Tool string `json:"tool"`
}

func readPolicyRequests(ctx context.Context, node *client.Client, path string, stdin io.Reader) ([]wire.PolicyRequest, error) {
	text, err := readInput(path, maxRequest, stdin)
	if err != nil {
		return nil, fmt.Errorf("read the request: %w", err)
	}
	documents, err := yamltext.Parse(text)
	if err != nil {
		return nil, fmt.Errorf("read the request: %s:%w", path, err)
	}
	var questions []wire.PolicyRequest
	for _, d := range documents {
		question := writtenRequest{PolicyRequest: defaultPolicyRequest()}
		if err := d.Decode(&question, jsonv2.RejectUnknownMembers(true), jsonv2.MatchCaseInsensitiveNames(true)); err != nil {
			return nil, locateDecodeError(path, d, err)
		}
		if question.Tool != "" && question.Upstream+question.Item != "" {
			return nil, fmt.Errorf("read the request: %s:%s: give either tool, or upstream and item", path, d.Place("/tool"))
		}
		question.Tool, err = resolveAlias(ctx, node, question.Tool)
		if err != nil {
			return nil, fmt.Errorf("read the request: %s:%s: %w", path, d.Place("/tool"), err)
		}
		if name := cmp.Or(question.Tool, question.Item); question.Upstream == "" && name != "" {
			var ok bool
			question.Upstream, question.Item, ok = toolname.Split(name)
			if !ok {
				return nil, fmt.Errorf("read the request: %s:%s: %q names no server: write SERVER/NAME", path, d.Place("/tool"), name)
			}
		}
		questions = append(questions, question.PolicyRequest)
	}
	if len(questions) == 0 {
		return nil, fmt.Errorf("read the request: %s contains no request", path)
	}
	return questions, nil
}

// locateDecodeError turns a decoding error into one that names the position and the field.
func locateDecodeError(path string, d *yamltext.Document, err error) error {
	var wrong *jsonv2.SemanticError
	if !errors.As(err, &wrong) {
		return fmt.Errorf("read the request: %s:%s: %w", path, d.Place(""), err)
	}
	field, why := cmp.Or(wrong.JSONPointer.LastToken(), "the request"), "has the wrong type"
	switch {
	case errors.Is(err, jsonv2.ErrUnknownName):
		var known []string
		for field := range reflect.TypeFor[wire.PolicyRequest]().Fields() {
			name, _, _ := strings.Cut(field.Tag.Get("json"), ",")
			known = append(known, name)
		}
		why = "is unknown: a request has " + strings.Join(append(known, "tool"), ", ")
	case wrong.Err != nil:
		why = "cannot be read: " + wrong.Err.Error()
	}
	return fmt.Errorf("read the request: %s:%s: %s %s", path, d.Place(string(wrong.JSONPointer)), field, why)
}
