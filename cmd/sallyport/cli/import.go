package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"github.com/sallyport-gateway/sallyport/api/client"
	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/cmd/sallyport/cli/importer"
	"github.com/sallyport-gateway/sallyport/cmd/sallyport/host"
	"github.com/sallyport-gateway/sallyport/crypto"
)

// importResult is the result of import.
type importResult struct {
	File        string        `json:"file"`
	Form        string        `json:"form"`
	Upstreams   []applyResult `json:"upstreams"`
	Skipped     []remark      `json:"skipped,omitempty"`
	Replacement string        `json:"replacement,omitempty"`
	Host        *hostResult   `json:"host,omitempty"`
}

type remark struct {
	Server string `json:"server"`
	Reason string `json:"reason"`
}

func (a *app) importCommand() *cobra.Command {
	var found connection
	var agent string
	var hosted hostFile
	c := &cobra.Command{
		Use:   "import [FILE]",
		Short: "Add the servers from an MCP client's configuration",
		Long: `Add the remote MCP servers in a client's configuration, with their credentials. The file is not changed: replace its
servers with the gateway entry that the command prints. Servers that the gateway already has keep their credentials. For an
entry that runs mcp-remote, the remote server is imported. A header is stored in clear only if neither its name nor its value
could be a secret. A part of a URL's path that looks like a key is stored as a secret.

The command reads the formats of Claude, VS Code, Visual Studio, Copilot, Cursor, Windsurf, Cline, Gemini CLI, Codex, Goose,
Continue, Zed, opencode, LM Studio, Antigravity and others. Without FILE it reads the first configuration found, looking
in the current directory first.

--agent creates the agent, permits it to use the imported servers, and stores its token in the profile.

--host also imports the stdio servers, for "sallyport host" at that URL. Their commands go into the host's file and their secrets
into the gateway. Servers that need the user's machine are skipped. No program is started. If the cluster has no publicURL, the
command sets it to the address that it connected to. Each server may access the file paths named in its configuration. Comments in
an existing host file are lost.`,
		Args: args(0, 1, "one configuration file"),
		RunE: func(c *cobra.Command, args []string) error {
			if hosted.url == "local" {
				hosted.url = localHostURL
			}
			if err := host.CheckURL(hosted.url, false); err != nil && c.Flags().Changed("host") {
				return usagef("--host %s", err)
			}
			for _, flag := range []string{"host-file", "host-isolation"} {
				if hosted.url == "" && c.Flags().Changed(flag) {
					return usagef("--%s needs --host", flag)
				}
			}
			node, hangUp, err := found.adminClient(c.Context())
			if err != nil {
				return err
			}
			defer hangUp()
			node = node.ByHand()
			access, err := found.publicAccess()
			if err != nil {
				return err
			}
			target, err := hosted.read()
			if err != nil {
				return err
			}
			file, result, err := readServers(c, args, target)
			if err != nil {
				return err
			}
			ctx, cancel := context.WithTimeout(c.Context(), requestTimeout)
			defer cancel()
			if slices.ContainsFunc(result.Upstreams, func(u importer.Upstream) bool { return u.Program != nil }) {
				trusted := access
				trusted.CAFile = cmp.Or(access.CAFile, found.caFile())
				if err := hosted.trust(trusted); err != nil {
					return err
				}
				if err := hosted.dropConflicts(ctx, node, &result); err != nil {
					return err
				}
				if err := hosted.findGateway(ctx, c, node, access.Origin); err != nil {
					return err
				}
			}
			detectOAuth(ctx, result.Upstreams)
			taken := createUpstreams(ctx, node, result, access.Origin)
			taken.File, taken.Form = file, result.Form
			taken.Host, err = hosted.save(result.Upstreams, succeeded(taken.Upstreams), agent)
			if err != nil {
				return err
			}
			var flags []string
			if done := succeeded(taken.Upstreams); agent != "" && len(done) > 0 {
				if flags, err = found.provisionAgent(ctx, c, node, access, agent, done); err != nil {
					return err
				}
			}
			taken.Replacement, err = result.Replacement(access.Origin, flags...)
			if err != nil {
				return err
			}
			err = errors.Join(a.printImported(c, taken, agent), joinFailures(taken.Upstreams, "applied"))
			if err == nil && len(taken.Upstreams) == 0 && len(result.Problems) > 0 {
				err = errors.New("no server could be imported; see the reasons above")
			}
			return err
		},
	}
	found.flags(c)
	c.Flags().StringVar(&agent, "agent", "", "create this agent and let it use the imported servers")
	c.Flags().StringVar(&hosted.url, "host", "",
		"also import stdio servers, to be run by \"sallyport host\" at this URL; \"local\" means "+localHostURL)
	c.Flags().StringVar(&hosted.path, "host-file", "sallyport-host.yaml",
		"configuration file for \"sallyport host\", which --host creates or extends")
	c.Flags().BoolVar(&hosted.isolation, "host-isolation", true,
		"sandbox the stdio servers if --host-file is new; set to false for servers that run in containers")
	return c
}

// readServers reads the given client configuration or the first one found, and prompts for the inputs that it refers to.
func readServers(c *cobra.Command, args []string, target importer.Host) (file string, result importer.Result, err error) {
	options := importer.Options{Env: os.LookupEnv, Host: target}
	options.Home, _ = os.UserHomeDir() // without a home directory, no path is in it
	read := func() (string, importer.Result, error) {
		if len(args) == 1 {
			r, err := importer.Read(args[0], options)
			return args[0], r, err
		}
		dir, err := os.Getwd()
		if err != nil {
			return "", importer.Result{}, err
		}
		places, err := importer.Places(dir)
		if err != nil {
			return "", importer.Result{}, err
		}
		return importer.ReadFirst(places, options)
	}
	file, result, err = read()
	if err != nil || len(result.Missing) == 0 {
		return file, result, err
	}
	typed, err := prompt(c, result.Missing)
	if err != nil {
		return "", importer.Result{}, err
	}
	options.Input = func(id string) (crypto.Secret, bool) {
		value, ok := typed[id]
		return value, ok
	}
	return read()
}

// prompt reads the missing values from the terminal without echoing them. Without a terminal it returns none, and the addresses and headers
// that need them are skipped.
func prompt(c *cobra.Command, missing []importer.Input) (map[string]crypto.Secret, error) {
	typed := map[string]crypto.Secret{}
	in, ok := terminal(c)
	if !ok {
		return typed, nil
	}
	for _, input := range missing {
		what := cmp.Or(input.Description, input.ID)
		fmt.Fprintf(c.ErrOrStderr(), "%s: ", escapeInvisible(what, ""))
		value, err := term.ReadPassword(int(in.Fd()))
		fmt.Fprintln(c.ErrOrStderr())
		if err != nil {
			return nil, fmt.Errorf("read %s: %w", input.ID, err)
		}
		typed[input.ID] = crypto.NewSecret(value)
	}
	return typed, nil
}

// createUpstreams creates the upstreams. origin is the gateway address at which users connect their accounts.
func createUpstreams(ctx context.Context, node *client.Client, result importer.Result, origin string) importResult {
	taken := importResult{Upstreams: []applyResult{}}
	for _, s := range result.Skipped {
		taken.Skipped = append(taken.Skipped, remark{s.Server, s.Reason})
	}
	for _, p := range result.Problems {
		taken.Skipped = append(taken.Skipped, remark{p.Server, p.Message})
	}
	for _, u := range result.Upstreams {
		for _, text := range u.Notes {
			taken.Skipped = append(taken.Skipped, remark{u.Name, text})
		}
		answer, err := putImported(ctx, node, u)
		done := applyResult{Kind: manifest.KindUpstream, Name: u.Name, Outcome: "failed"}
		if err != nil {
			done.Error = err.Error()
		} else {
			done = putResult(answer)
		}
		if stored, ok := answer.Resource.(*manifest.Upstream); ok && u.HasVariableInAddress && len(stored.Spec.Credential.Path) == 0 {
			taken.Skipped = append(taken.Skipped, remark{
				u.Name, "its address contains the value of a variable; if that is a secret, anyone who may read the server can see it",
			})
		}
		if stored, ok := answer.Resource.(*manifest.Upstream); ok && answer.Outcome != wire.Unchanged && u.Program == nil {
			stored.Spec.URL = u.URL // the node hides the values of the query
			for _, text := range describeMasking(stored) {
				taken.Skipped = append(taken.Skipped, remark{u.Name, text})
			}
		}
		if errors.Is(err, errOtherCredential) && u.Program != nil {
			for _, step := range eachUserSteps(u, origin) {
				taken.Skipped = append(taken.Skipped, remark{u.Name, step})
			}
		}
		if stored, ok := answer.Resource.(*manifest.Upstream); ok && (u.OAuth || stored.Spec.Credential.EachUser) {
			taken.Skipped = append(taken.Skipped, remark{u.Name, "each user must connect an account once, at " + origin + "/connect/" + u.Name})
		}
		taken.Upstreams = append(taken.Upstreams, done)
	}
	return taken
}

func putImported(ctx context.Context, node *client.Client, u importer.Upstream) (client.Applied, error) {
	draft := &manifest.Upstream{
		Envelope: manifest.Envelope{APIVersion: manifest.APIVersion, Kind: manifest.KindUpstream, Metadata: manifest.Metadata{Name: u.Name}},
		Spec:     manifest.UpstreamSpec{URL: u.URL, PlainHeaders: u.PlainHeaders, Credential: credentialOf(u)},
	}
	if u.Program != nil {
		draft.Metadata.Labels = map[string]string{manifest.HostEntryLabel: entryDigest(*u.Program)}
	}
	if problems := draft.Validate(); len(problems) > 0 {
		return client.Applied{}, problems
	}
	existing, _, err := node.Get(ctx, manifest.KindUpstream, u.Name)
	if err != nil && !client.IsNotFound(err) {
		return client.Applied{}, err
	}
	old, ok := existing.(*manifest.Upstream)
	if !ok {
		draft.Spec.SealPathKeys()
		return node.Put(ctx, draft, client.PutOptions{})
	}
	u = withSecretHeaders(u, secretHeaderNames(old.Spec.Credential)) // a header that is stored as a secret stays one
	draft.Spec.Credential = credentialOf(u)
	if len(old.Spec.Credential.Path) > 0 { // a URL that is stored whole is compared as it is
		draft.Spec.SealPathKeys()
	}
	shown := old.Spec.HideKeysIn(old.Spec.URL)
	old.Spec.URL = draft.Spec.URL
	if same, err := isAsStored(ctx, node, old); err != nil {
		return client.Applied{}, err
	} else if !same {
		return client.Applied{}, fmt.Errorf(
			"the gateway already has a server with this name, for %s: delete it, or rename the server in the file", shown,
		)
	}
	if len(u.PlainHeaders) > 0 && !maps.Equal(u.PlainHeaders, old.Spec.PlainHeaders) {
		return client.Applied{}, errors.New("the gateway already has a server with this name, with different plainHeaders: " +
			"rename the server in the file to have both, or change the gateway's with apply")
	}
	if draft.Spec.Credential.Grant == "" { // keep the upstream's stored credential, because the imported file has none
		return client.Applied{Outcome: wire.Unchanged, Resource: old}, nil
	}
	if u.Program != nil && old.Spec.Credential.EachUser { // the host's file has the same variables, and users enter their values
		return client.Applied{Outcome: wire.Unchanged, Resource: old}, nil
	}
	if old.Spec.Credential.Shared { // the editor would otherwise act as that account, and no longer as its user
		return client.Applied{}, errOtherCredential
	}
	if old.Spec.Credential.Grant != draft.Spec.Credential.Grant || !u.OAuth {
		old.Spec.Credential = draft.Spec.Credential
	}
	if same, err := isAsStored(ctx, node, old); err != nil {
		return client.Applied{}, err
	} else if !same {
		return client.Applied{}, errOtherCredential
	}
	return client.Applied{Outcome: wire.Unchanged, Resource: old}, nil
}

var errOtherCredential = errors.New("the gateway already has a server with this name, with a different credential, " +
	"which all its callers share: rename the server in the file to have both, or change the gateway's with apply")

// isAsStored reports whether u equals the stored upstream. It uses a dry run, because only the node can compare secrets.
func isAsStored(ctx context.Context, node *client.Client, u *manifest.Upstream) (bool, error) {
	answer, err := node.Put(ctx, u, client.PutOptions{DryRun: true})
	if refused, ok := errors.AsType[*wire.Error](err); ok && refused.Status == http.StatusUnprocessableEntity {
		// The stored secrets are bound to another URL.
		return false, nil
	}
	return answer.Outcome == wire.Unchanged, err
}

// credentialOf returns a credential that authenticates to the server in the same way as the client did.
func credentialOf(u importer.Upstream) manifest.CredentialSpec {
	if u.OAuth {
		return manifest.CredentialSpec{Grant: "authorization_code", Scopes: u.Scopes}
	}
	c := manifest.CredentialSpec{Grant: "static"}
	switch {
	case len(u.Headers) == 0 && u.Program == nil:
		return manifest.CredentialSpec{}
	case len(u.Headers) == 0:
		return manifest.CredentialSpec{Grant: "assertion"}
	case u.Program != nil:
		c.Assertion = &manifest.AssertionSpec{}
	}
	for _, name := range slices.Sorted(maps.Keys(u.Headers)) {
		c.Headers = append(c.Headers, manifest.StaticHeader{Name: name, Value: manifest.NewSecret(u.Headers[name])})
	}
	if len(c.Headers) == 1 {
		c.Header, c.Headers = c.Headers[0], nil
	}
	return c
}

func joinNames(results []applyResult) string {
	var names []string
	for _, r := range results {
		names = append(names, r.Name)
	}
	return strings.Join(names, ", ")
}

func succeeded(results []applyResult) []applyResult {
	return slices.DeleteFunc(slices.Clone(results), func(r applyResult) bool { return r.Error != "" })
}

// caFile returns the path of the CA certificate that the connection trusts, or "" if it uses no such file.
func (n *connection) caFile() string {
	if n.dataDir == "" {
		return os.Getenv("SALLYPORT_CACERT")
	}
	path := n.dataDir + string(os.PathSeparator) + caCertFile
	if _, err := os.Stat(path); err != nil {
		return ""
	}
	return path
}

func (a *app) printImported(c *cobra.Command, taken importResult, agent string) error {
	if a.format != "table" {
		return a.printData(c.OutOrStdout(), taken)
	}
	note(c, "read %s, in the format of %s", taken.File, taken.Form)
	for _, u := range taken.Upstreams {
		notePut(c, u)
	}
	for _, s := range taken.Skipped {
		note(c, "%s: %s", s.Server, s.Reason)
	}
	if agent == "" && len(taken.Upstreams) > 0 {
		note(c, "no agent may use these servers yet: run `sallyport access give`, or run import again with --agent NAME")
	}
	if len(taken.Upstreams) == 0 {
		return nil
	}
	if taken.Host != nil {
		for _, v := range taken.Host.Variables {
			note(c, "%s: %s", v.Server, v.describe())
		}
		note(c, "%s has the stdio servers; the remaining steps:", taken.Host.File)
		for i, step := range taken.Host.Steps {
			note(c, "  %d. %s", i+1, step)
		}
	}
	if len(succeeded(taken.Upstreams)) < len(taken.Upstreams) {
		note(c, "replace the imported servers with this entry, and keep those that failed:")
	} else if taken.Host != nil {
		note(c, "replace the imported servers (%s) with this entry, and keep all others:", joinNames(taken.Upstreams))
	} else {
		note(c, "replace the imported servers with this entry:")
	}
	_, err := fmt.Fprintln(visibleJSON{c.OutOrStdout()}, strings.TrimSuffix(taken.Replacement, "\n"))
	return err
}
