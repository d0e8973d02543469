package cli

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/sallyport-gateway/sallyport/api/client"
	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
)

func (a *app) set() *cobra.Command {
	var e fieldEdit
	c := a.editCommand(&e, &cobra.Command{
		Use:   "set KIND NAME [FIELD=VALUE...]",
		Short: "Change a limit, a key, administrators or any other field of a resource",
		Long: `Change fields of a resource, and keep its other fields and its secrets. "sallyport set KIND" lists the fields.
The cluster's settings need no name: "sallyport set cluster FIELD=VALUE".

  limits.perMinute=60              # sets a field
  roles=a,b  roles+=c  roles-=a    # sets, extends or shortens a list; commas or lines separate items
  groups+='["corp#a, b"]'          # takes YAML, for objects and for items that contain a comma
  allow.0.tools+=crm/search        # selects an item by number or name
  clientSecret.valueFrom.env=NAME  # reads a secret; there is also .file

In an identity provider's "admins", you can name people by verified email address. --key reads a key from a prompt or from stdin,
and tests it at the server first. A key that fails is stored only if you confirm that, or with --yes.
--openapi replaces the description of a REST API, and keeps its keys, its accounts and its selection of operations.

At a terminal, the command asks before it removes secrets, tokens or accounts, or FIELD=VALUE drops items from a list. It also
asks before an untested secret replaces a stored one. It fails if somebody else changes the resource meanwhile.`,
	})
	c.Flags().StringArrayVar(&e.unset, "unset", nil, "remove `FIELD`; may be repeated")
	return c
}

func (a *app) create() *cobra.Command {
	return a.editCommand(&fieldEdit{isNew: true}, &cobra.Command{
		Use:   "create KIND NAME [FIELD=VALUE...]",
		Short: "Add a server, an agent, a redaction or any other resource, without a file",
		Long: `Create a resource from the given fields, which are written as for "sallyport set". "sallyport set KIND" lists them.
The command fails if the name exists.

For a server without --key or credential.grant, the node detects how it authenticates. With OAuth, each user connects
their own account, unless you set credential.shared. --key reads a key from a prompt or from stdin, and tests it at the server
first. A key that is recognized in the URL's path or in plainHeaders is moved to the credential, where it is sealed.

--openapi adds a REST API, whose operations become tools. "openapi.operations=list*,getInvoice" selects some. The command calls
no operation, so it neither detects how the API authenticates nor tests a key.`,
	})
}

// fieldEdit is the command line of set or create.
type fieldEdit struct {
	wire.ResourceName
	assignments        []manifest.Assignment
	unset, keys        []string
	description        string // the file of --openapi
	isNew, dryRun, yes bool
}

func (a *app) editCommand(e *fieldEdit, c *cobra.Command) *cobra.Command {
	write := streamingCommand(c, func(ctx context.Context, c *cobra.Command, node *client.Client, _ []string) error {
		draft, err := e.prepare(ctx, c, node)
		if err != nil {
			return err
		}
		return a.writeDraft(ctx, c, node, e, draft)
	}).RunE
	c.Args = args(1, -1, "a kind: "+strings.ToLower(strings.Join(manifest.KindNames(), ", ")))
	c.PreRunE = func(_ *cobra.Command, args []string) error {
		if err := e.parse(args); err != nil {
			return usagef("%s", err)
		}
		return nil
	}
	c.RunE = func(c *cobra.Command, args []string) error {
		if e.onlyListsFields() { // which needs no node
			return a.printFields(c, e.Kind)
		}
		return write(c, args)
	}
	c.Flags().StringArrayVar(&e.keys, "key", nil,
		"send the server an API key in the header `NAME`, or as {NAME} in the URL's path; enter the key at a prompt or on stdin; may be repeated")
	c.Flags().StringVar(&e.description, "openapi", "", "offer the operations of a REST API as tools, from its OpenAPI description in `FILE`")
	c.Flags().BoolVar(&e.dryRun, "dry-run", false, "show the change without making it")
	c.Flags().BoolVar(&e.yes, "yes", false, "skip confirmation, and store an API key even if testing it fails")
	return c
}

// writeDraft makes a change, and prints its result.
func (a *app) writeDraft(ctx context.Context, c *cobra.Command, node *client.Client, e *fieldEdit, draft *client.Draft) error {
	item, calls, err := e.write(ctx, c, node, draft)
	if err != nil {
		return err
	}
	if err := a.printEdit(c, item, calls, e.dryRun); err != nil || e.dryRun || item.Outcome == wire.Unchanged {
		return err
	}
	return reportWritten(ctx, c, node, draft.Resource, item)
}

func (e *fieldEdit) onlyListsFields() bool { return !e.isNew && len(e.assignments)+len(e.keys) == 0 }

// cutResourceName reads KIND NAME or KIND/NAME from the beginning of args. The name is empty if it is missing.
func cutResourceName(args []string) (name wire.ResourceName, rest []string, err error) {
	kind, given, _ := strings.Cut(args[0], "/")
	rest = args[1:]
	if given == "" && len(rest) > 0 && !strings.Contains(rest[0], "=") {
		given, rest = rest[0], rest[1:]
	}
	k, err := manifest.ParseKind(kind)
	if k == manifest.KindCluster && given == "" {
		given = "default"
	}
	return wire.ResourceName{Kind: k, Name: given}, rest, err
}

func (e *fieldEdit) parse(args []string) (err error) {
	e.ResourceName, args, err = cutResourceName(args)
	if err != nil {
		return err
	}
	for _, path := range e.unset { // removals come first, so that one command can clear an object and fill it again
		field, err := e.Kind.Field(path)
		if err != nil {
			return err
		}
		e.assignments = append(e.assignments, manifest.Assignment{Field: field, Operator: manifest.Replace})
	}
	for _, text := range args {
		assignment, err := manifest.ParseAssignment(e.Kind, text)
		if err != nil {
			return err
		}
		e.assignments = append(e.assignments, assignment)
	}
	if e.description != "" {
		assignment, err := descriptionAssignment(e.Kind, e.description)
		if err != nil {
			return err
		}
		e.assignments = append(e.assignments, assignment)
	}
	switch {
	case e.Name == "" && !e.onlyListsFields():
		return errors.New("the name is missing: give it after the kind")
	case len(e.keys) > 0 && e.Kind != manifest.KindUpstream:
		return errors.New("--key is only for servers: give other secrets as FIELD.valueFrom.env=VARIABLE")
	case strings.ContainsAny(strings.Join(e.keys, ""), ":= "):
		return errors.New("--key takes only the name of a header, such as Authorization, and reads the value from a prompt or stdin")
	}
	return nil
}

// prepare returns the resource as it is to be written.
func (e *fieldEdit) prepare(ctx context.Context, c *cobra.Command, node *client.Client) (*client.Draft, error) {
	draft, err := e.assign(ctx, node)
	if err != nil {
		return nil, err
	}
	sources := manifest.Sources{Env: os.LookupEnv, ReadFile: readSmallFile, ReadDescription: readDescription}
	if err := manifest.Resolve(draft.Resource, sources); err != nil {
		return nil, err
	}
	if err := draft.ReduceDescription(); err != nil {
		return nil, err
	}
	u, isUpstream := draft.Resource.(*manifest.Upstream)
	if len(e.keys) > 0 {
		if err := readKeys(c, u, e.keys); err != nil {
			return nil, err
		}
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	if isUpstream && e.isNew && u.Spec.Credential.Grant == "" && u.Spec.URL != "" && !u.Spec.HasKeyInHeader() {
		if err := e.discoverGrant(ctx, c, node, u); err != nil {
			return nil, err
		}
	}
	for _, text := range draft.SealNewKeys() { // after the discovery: if the server wants OAuth, its path has an id and no key
		note(c, "note: %s: %s", e.ResourceName, text)
	}
	return draft, node.CheckDraft(ctx, draft)
}

func (e *fieldEdit) assign(ctx context.Context, node *client.Client) (*client.Draft, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	draft, err := node.OpenDraft(ctx, e.Kind, e.Name)
	switch {
	case client.IsNotFound(err) && (e.isNew || e.Kind == manifest.KindCluster): // a new cluster has settings, but no document yet
		draft = client.NewDraft(e.Kind, e.Name)
	case client.IsNotFound(err):
		return nil, fmt.Errorf("there is no %s: check the name with `sallyport get %s`, or use `sallyport create`",
			e.ResourceName, e.Kind.PluralNoun())
	case err != nil:
		return nil, err
	case e.isNew:
		return nil, fmt.Errorf("%s exists already: change it with `sallyport set`, or choose another name", e.ResourceName)
	}
	if err := node.Assign(ctx, draft, e.assignments...); err != nil {
		return nil, err
	}
	return draft, e.refuseReversal(draft)
}

// write makes the change after its dry run and any question. With --dry-run, it returns the result of that dry run.
func (e *fieldEdit) write(
	ctx context.Context, c *cobra.Command, node *client.Client, draft *client.Draft,
) (wire.ChangedResource, []wire.CallChange, error) {
	risks := e.droppedItems(draft)
	if !e.dryRun && !client.MayHaveLosses(e.Kind) && len(risks) == 0 {
		return e.put(ctx, node, draft, false)
	}
	planned, calls, err := e.put(ctx, node, draft, true)
	if err != nil {
		return planned, nil, err
	}
	replacement, err := client.PlannedReplacement(draft.Resource, planned)
	if err != nil {
		return planned, nil, err
	}
	tested := testKey(ctx, c, node, draft.Resource)
	if planned.Outcome == wire.Changed && planned.SecretChanged {
		risks = append(risks, tested.Risks(replacement)...)
	}
	for _, risk := range risks {
		note(c, "%s: the change %s", e.ResourceName, risk)
	}
	if e.dryRun {
		return planned, calls, nil
	}
	if notice := recordingNotice(draft); notice != "" && !e.yes && isAttended(c) { // otherwise the node's answer says it
		note(c, "%s: the change %s", e.ResourceName, notice)
		risks = append(risks, notice)
	}
	if !e.yes && (len(risks)+len(planned.Losses) > 0 || tested.HasFailed()) {
		if err := e.confirm(c, planned, tested); err != nil {
			return planned, nil, err
		}
	}
	return e.put(ctx, node, draft, false)
}

// recordingNotice describes the recording of calls that a draft starts or changes, or returns "".
func recordingNotice(draft *client.Draft) string {
	next, ok := draft.Resource.(*manifest.Upstream)
	if !ok || next.Spec.Recording().ModeAt(time.Now()) == "" {
		return ""
	}
	if old, ok := draft.Stored.(*manifest.Upstream); ok && old.Spec.Recording() == next.Spec.Recording() {
		return ""
	}
	return next.Spec.RecordingNotice()
}

func (e *fieldEdit) put(
	ctx context.Context, node *client.Client, draft *client.Draft, dryRun bool,
) (wire.ChangedResource, []wire.CallChange, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	applied, err := node.PutDraft(ctx, draft, dryRun)
	declared := func(r manifest.Resource) (text []byte) {
		if u, ok := r.(*manifest.Upstream); ok {
			shown := *u
			shown.Spec.HideKeys() // as the node does in the diffs of apply
			r = &shown
		}
		if r != nil {
			text, _ = json.Marshal(manifest.Declared(r)) // a resource that was decoded can be encoded
		}
		return text
	}
	return wire.ChangedResource{
		ResourceName: e.ResourceName, Outcome: applied.Outcome, SecretChanged: applied.SecretChanged,
		Warnings: applied.Warnings, Notes: applied.Notes,
		Losses: applied.Losses, Destroys: applied.Losses.Texts(), Before: declared(draft.Stored), After: declared(applied.Resource),
	}, applied.Calls, err
}

// confirm asks at a terminal, as apply does. A key that has failed its test also stops a pipeline.
func (e *fieldEdit) confirm(c *cobra.Command, planned wire.ChangedResource, tested client.KeyTest) error {
	if len(e.keys) > 0 {
		defer reopenTerminal(c)()
	}
	if !isAttended(c) {
		if tested.HasFailed() {
			return fmt.Errorf("nothing was changed: %s, or give --yes to store the key anyway", tested.Remedy())
		}
		return nil
	}
	if len(planned.Losses) > 0 {
		notePlannedLosses(c, planned)
	}
	if planned.Losses.HasAccountsOrUsers() {
		note(c, "if only its address has changed, an owner can keep the accounts with `sallyport apply --keep-accounts %s`", planned.ResourceName)
	}
	if tested.HasFailed() {
		return confirm(c, "store the key anyway")
	}
	return confirm(c, "change "+planned.String())
}
