package cli

import (
	"context"
	"encoding/json"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/sallyport-gateway/sallyport/api/client"
	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/mcpclient"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/transport"
)

// completion returns the command that prints shell completion scripts.
func (a *app) completion() *cobra.Command {
	c := &cobra.Command{
		Use:   "completion",
		Short: "Print a shell completion script",
		Long: `Print a shell completion script for commands, flags and fields. It also completes the names of agents, servers, users and
tokens if the node answers within a second.`,
	}
	for _, shell := range []struct {
		name  string
		write func(root *cobra.Command, out io.Writer, described bool) error
	}{
		{"bash", (*cobra.Command).GenBashCompletionV2},
		{"fish", (*cobra.Command).GenFishCompletion},
		{"powershell", func(root *cobra.Command, out io.Writer, described bool) error {
			if described {
				return root.GenPowerShellCompletionWithDesc(out)
			}
			return root.GenPowerShellCompletion(out)
		}},
		{"zsh", func(root *cobra.Command, out io.Writer, described bool) error {
			if described {
				return root.GenZshCompletion(out)
			}
			return root.GenZshCompletionNoDesc(out)
		}},
	} {
		var bare bool
		sub := &cobra.Command{
			Use:   shell.name,
			Short: "Print the script for " + shell.name,
			Args:  noArgs,
			RunE: func(c *cobra.Command, _ []string) error {
				return shell.write(c.Root(), c.OutOrStdout(), !bare)
			},
		}
		sub.Flags().BoolVar(&bare, "no-descriptions", false, "complete without descriptions")
		c.AddCommand(sub)
	}
	return c
}

// completionTimeout limits a completion lookup, because the user is waiting at the prompt.
const completionTimeout = time.Second

// completionPoint is the position on the command line that is being completed.
type completionPoint struct {
	command *cobra.Command
	args    []string // the preceding arguments
	prefix  string   // the partial word
}

// completer returns the candidates for a position on the command line.
type completer func(ctx context.Context, at completionPoint) ([]cobra.Completion, error)

// argumentCompleters maps a command path to one completer per argument. The last completer also serves any further arguments.
func argumentCompleters() map[string][]completer {
	var kinds []string
	for _, k := range manifest.Kinds() {
		kinds = append(kinds, k.Noun())
	}
	shown := kindNames()
	return map[string][]completer{
		"access give":        {nameOf("server")},
		"access remove":      {nameOf("server")},
		"access restrict":    {nameOf("server")},
		"admit":              {oneOf("agent", "user", "server", "everything"), nameOfGivenKind},
		"agent admit":        {nameOf("agent")},
		"bench":              {toolToCall, oneOf()},
		"call":               {toolToCall, oneOf()},
		"connect":            {endpointToServe},
		"create":             {oneOf(kinds...), nameOrAssignment},
		"credential delete":  {nameOf("credential")},
		"credential set":     {nameOf("credential")},
		"credential refresh": {nameOf("credential")},
		"delete":             {oneOf(kinds...), nameOfGivenKind},
		"describe":           {oneOf(shown...), nameOfGivenKind},
		"get":                {oneOf(append([]string{"all"}, shown...)...), nameOfGivenKind},
		"history":            {oneOf(kinds...), nameOfGivenKind},
		"keys rotate":        {nameOf("keyring")},
		"node promote":       {nameOf("node")},
		"node remove":        {nameOf("node")},
		"node token delete":  {nameOf("join token")},
		"node transfer":      {nameOf("node")},
		"revoke":             {oneOf("agent", "token", "credential", "user", "server", "everything"), nameOfGivenKind},
		"set":                {oneOf(kinds...), nameOrAssignment},
		"token revoke":       {nameOf("token")},
		"token rotate":       {nameOf("token")},
		"tool approve":       {nameOf("server"), toolOfUpstream},
		"tool off":           {nameOf("tool")},
		"tool on":            {nameOf("tool")},
		"tool list":          {nameOf("server")},
	}
}

// flagCompleters maps a flag name to its completer. A key with a command path applies to that command only.
func flagCompleters() map[string]completer {
	return map[string]completer{
		"access give --role":      nameOf("role"),
		"access remove --role":    nameOf("role"),
		"access restrict --role":  nameOf("role"),
		"access restrict --after": nameOf("server"),
		"policy check --after":    nameOf("tool"),
		"approver-group":          nameOf("group"),
		"everyone-at":             nameOf("identityprovider"),
		"group":                   nameOf("group"),
		"agent":                   nameOf("agent"),
		"audit search --token":    nameOf("token"),
		"audit tail --token":      nameOf("token"),
		"node":                    nameOf("node"),
		"output":                  completeFormat,
		"role":                    oneOf("voter", "edge"),
		"tool":                    nameOf("tool"),
		"unset":                   fieldToUnset,
		"server":                  nameOf("server"),
		"user":                    nameOf("user"),
	}
}

// registerCompleters registers argument and flag completion for c and its subcommands.
func registerCompleters(c *cobra.Command, arguments map[string][]completer, flags map[string]completer) {
	path := strings.Join(commandPath(c), " ")
	if list := arguments[path]; list != nil {
		c.ValidArgsFunction = func(c *cobra.Command, given []string, typed string) ([]cobra.Completion, cobra.ShellCompDirective) {
			if len(given) >= len(list) && c.ValidateArgs(append(slices.Clone(given), "more")) != nil {
				return nil, cobra.ShellCompDirectiveNoFileComp
			}
			return list[min(len(given), len(list)-1)].complete(completionPoint{c, given, typed})
		}
	}
	c.LocalFlags().VisitAll(func(flag *pflag.Flag) {
		find := flags[path+" --"+flag.Name]
		if find == nil {
			find = flags[flag.Name]
		}
		if one, ok := flag.Value.(choice); ok {
			find = oneOf(one.words...)
		}
		if find == nil {
			return
		}
		complete := func(c *cobra.Command, given []string, typed string) ([]cobra.Completion, cobra.ShellCompDirective) {
			return find.complete(completionPoint{c, given, typed})
		}
		if err := c.RegisterFlagCompletionFunc(flag.Name, complete); err != nil {
			panic(err) // unreachable: the flag exists and is registered only here
		}
	})
	for _, sub := range c.Commands() {
		registerCompleters(sub, arguments, flags)
	}
}

// complete returns the shell completions that match the typed prefix. After an error or a timeout it returns none, because a message would
// garble the line that the user is typing.
func (s completer) complete(at completionPoint) ([]cobra.Completion, cobra.ShellCompDirective) {
	ctx, cancel := context.WithTimeout(at.command.Context(), completionTimeout)
	defer cancel()
	found := make(chan []cobra.Completion, 1)
	go func() { // a locked OS keyring blocks without regard to ctx
		list, _ := s(ctx, at)
		found <- list
	}()
	var fitting []cobra.Completion
	select {
	case list := <-found:
		for _, one := range list {
			if strings.HasPrefix(one, at.prefix) && escapeInvisible(one, "\t") == one {
				fitting = append(fitting, one)
			}
		}
	case <-ctx.Done():
	}
	directive := cobra.ShellCompDirectiveNoFileComp
	if len(fitting) > 0 && isUnfinished(fitting[0]) {
		directive |= cobra.ShellCompDirectiveNoSpace
	}
	return fitting, directive
}

// isUnfinished reports whether a completion is to be continued: by a tool's name, a field's value or the key of a map.
func isUnfinished(completion cobra.Completion) bool {
	word, _, _ := strings.Cut(completion, "\t")
	return strings.TrimRight(word, "/=.") != word
}

func oneOf(words ...string) completer {
	return func(context.Context, completionPoint) ([]cobra.Completion, error) { return words, nil }
}

// completeFormat completes the values of -o.
func completeFormat(_ context.Context, at completionPoint) ([]cobra.Completion, error) {
	if at.command.Name() == "get" {
		return append(formats(), formatName), nil
	}
	if writesCSV(at.command) {
		return append(formats(), formatCSV), nil
	}
	return formats(), nil
}

// nameOf completes the names or ids of one kind of resource or record, fetched from the node.
func nameOf(what string) completer {
	return func(ctx context.Context, at completionPoint) ([]cobra.Completion, error) {
		node, hangUp, err := at.connection().adminClient(ctx)
		if err != nil {
			return nil, err
		}
		defer hangUp()
		return namesOf(ctx, node, what)
	}
}

func nameOfGivenKind(ctx context.Context, at completionPoint) ([]cobra.Completion, error) {
	return nameOf(at.args[0])(ctx, at)
}

func namesOf(ctx context.Context, node *client.Client, what string) ([]cobra.Completion, error) {
	switch what {
	case "join token":
		tokens, err := node.JoinTokens(ctx)
		return toCompletions(tokens, func(t *wire.JoinToken) (string, string) { return t.ID, t.Role }), err
	case "keyring":
		rings, err := node.Keyrings(ctx)
		return append(toCompletions(rings, func(r *wire.Keyring) (string, string) { return r.Name, "" }), "ca"), err
	}
	if r, ok := findRecordKind(what); ok {
		all, err := r.find(ctx, node, "")
		completions := make([]cobra.Completion, len(all.names))
		for i, name := range all.names {
			completions[i] = newCompletion(name, recordSummary(all.items[i]))
		}
		return completions, err
	}
	k, err := manifest.ParseKind(what)
	if err != nil {
		return nil, err
	}
	resources, err := node.List(ctx, k)
	return toCompletions(resources, func(r manifest.Resource) (string, string) { return r.Head().Metadata.Name, "" }), err
}

// recordSummary returns a short description to show beside a record's id.
func recordSummary(record any) string {
	switch r := record.(type) {
	case *wire.User:
		return r.Name
	case *wire.Token:
		return strings.Join(strings.Fields(r.Agent+" "+r.Name+" "+string(r.State)), ", ")
	case *wire.AdminToken:
		return strings.Join(strings.Fields(string(r.Role)+" "+r.Name+" "+string(r.State)), ", ")
	case *wire.Credential:
		return string(r.State)
	case *wire.Member:
		return r.Region + ", " + memberState(r)
	}
	return ""
}

func toolOfUpstream(ctx context.Context, at completionPoint) ([]cobra.Completion, error) {
	node, hangUp, err := at.connection().adminClient(ctx)
	if err != nil {
		return nil, err
	}
	defer hangUp()
	tools, err := node.Tools(ctx, at.args[0])
	return toCompletions(tools, func(t *wire.Tool) (string, string) { return t.Name, "" }), err
}

// toolToCall suggests upstreams, and after the slash their tools.
func toolToCall(ctx context.Context, at completionPoint) ([]cobra.Completion, error) {
	access, err := at.connection().resolve(crypto.GatewayToken)
	if err != nil {
		return nil, err
	}
	upstream, _, named := strings.Cut(at.prefix, "/")
	if !named {
		caller, err := callerOf(ctx, access)
		return toCompletions(caller.Upstreams, func(name string) (string, string) { return name + "/", "" }), err
	}
	network := transport.NewClient(transport.ClientConfig{RootCAs: access.RootCAs, ServerName: access.ServerName})
	defer network.Close()
	caller := mcpclient.Client{
		Transport: network, Endpoint: access.Origin + "/mcp/" + upstream, Token: access.Token, Version: at.command.Root().Version,
	}
	list, _, err := caller.ListTools(ctx)
	return toCompletions(list, func(raw json.RawMessage) (string, string) {
		var tool mcpclient.Tool
		_ = json.Unmarshal(raw, &tool) // an invalid entry yields an empty name
		return upstream + "/" + tool.Name, firstLine(tool.Description)
	}), err
}

// endpointToServe completes the MCP URLs that the gateway token may use.
func endpointToServe(ctx context.Context, at completionPoint) ([]cobra.Completion, error) {
	access, err := at.connection().resolve(crypto.GatewayToken)
	if err != nil {
		return nil, err
	}
	caller, err := callerOf(ctx, access)
	return toCompletions(append(caller.Upstreams, ""), func(name string) (string, string) {
		return strings.TrimSuffix(access.Origin+"/mcp/"+name, "/"), ""
	}), err
}

// connection builds a connection from the flags that have been typed so far.
func (p completionPoint) connection() *connection {
	flag := func(name string) string {
		value, _ := p.command.Flags().GetString(name) // empty if the command has no such flag
		return value
	}
	return &connection{addr: flag("addr"), dataDir: flag("data-dir"), tokenFile: flag("token-file"), path: "/mcp"}
}

// toCompletions converts a list to completions with optional descriptions.
func toCompletions[T any](list []T, of func(T) (name, what string)) []cobra.Completion {
	completions := make([]cobra.Completion, len(list))
	for i, one := range list {
		completions[i] = newCompletion(of(one))
	}
	return completions
}

func newCompletion(name, what string) cobra.Completion {
	if what == "" {
		return name
	}
	return cobra.CompletionWithDesc(name, escapeInvisible(what, ""))
}
