package cli

import (
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/node/admin/offline"
)

// offlineFiles holds the flags of the commands that check files without a cluster.
type offlineFiles struct {
	documents
	others    []string // the paths of --context
	team      string
	toolsPath string
	strict    bool
}

func (f *offlineFiles) flags(c *cobra.Command) {
	f.documents.flags(c)
	c.Flags().StringVar(&f.toolsPath, "tools", "", `file with the servers' tools, from "tool list --all --schemas -o json"`)
	c.Flags().StringArrayVar(&f.others, "context", nil, "file or directory with resources that the -f files refer to; may be repeated")
	c.Flags().StringVar(&f.team, "team", "", "fail on documents that this team may not apply; --context must include the Team")
	c.Flags().BoolVar(&f.strict, "strict", false, "fail if there is a warning")
	c.PreRunE = func(*cobra.Command, []string) error { return f.checkGiven() }
}

// load reads and checks the files, and prints the warnings and what could not be checked. It also returns the number of resources.
func (f *offlineFiles) load(c *cobra.Command) (*offline.Configuration, int, error) {
	f.offline = true
	resources, err := f.read(c.InOrStdin())
	if err != nil {
		return nil, 0, err
	}
	tools, err := readTools(f.toolsPath, c.InOrStdin())
	if err != nil {
		return nil, 0, err
	}
	others, err := f.readContext(c, resources)
	if err != nil {
		return nil, 0, err
	}
	configuration, err := offline.Load(c.Context(), resources, others, tools)
	if err != nil {
		return nil, 0, err
	}
	for _, test := range f.tests {
		configuration.CheckTest(test)
	}
	for _, w := range configuration.Warnings {
		note(c, "warning: %s", w)
	}
	for _, text := range configuration.Notes {
		note(c, "note: %s", text)
	}
	if file := f.firstUnread(); file != "" {
		note(c, "note: files in subdirectories, such as %s, were not read: add -R", file)
	}
	if unlisted := configuration.Unlisted; len(unlisted) > 0 {
		names := strings.Join(unlisted[:min(len(unlisted), maxListedNames)], ", ")
		if len(unlisted) > maxListedNames {
			names += fmt.Sprintf(" and %d more", len(unlisted)-maxListedNames)
		}
		note(c, "note: the tools of %s are unknown, so their names and arguments were not checked: list them in --tools", names)
	}
	return configuration, len(resources), nil
}

// readContext returns the documents of --context that remain once resources are applied. With --team, it checks that the team may apply
// resources, and leaves out the documents that the team's prune would delete.
func (f *offlineFiles) readContext(c *cobra.Command, resources []*manifest.Document) (others []*manifest.Document, err error) {
	if len(f.others) > 0 {
		from := documents{paths: f.others, recursive: f.recursive, offline: true}
		if others, err = from.read(c.InOrStdin()); err != nil {
			return nil, err
		}
	}
	isReplaced := map[string]bool{}
	for _, d := range resources {
		isReplaced[reference(d)] = true
	}
	if f.team != "" {
		if others, err = offline.CheckTeam(c.Context(), f.team, resources, others); err != nil {
			return nil, err
		}
	}
	return slices.DeleteFunc(others, func(d *manifest.Document) bool { return isReplaced[reference(d)] }), nil
}

func (f *offlineFiles) checkStrict(configuration *offline.Configuration) error {
	if f.strict && len(configuration.Warnings) > 0 {
		return fmt.Errorf("--strict is set, and the files have %s", counted(len(configuration.Warnings), "warning"))
	}
	return nil
}

func counted(n int, noun string) string {
	if n != 1 {
		noun += "s"
	}
	return fmt.Sprint(n, " ", noun)
}

func readTools(path string, stdin io.Reader) ([]wire.Tool, error) {
	if path == "" {
		return nil, nil
	}
	text, err := readInput(path, manifest.MaxFile, stdin)
	if err != nil {
		return nil, fmt.Errorf("read the tools: %w", err)
	}
	tools := parseTools(text)
	if tools == nil {
		return nil, fmt.Errorf("read the tools: %s is not the output of sallyport tool list -o json", path)
	}
	return tools, nil
}

// parseTools parses the output of `tool list -o json`. It returns nil for any other text.
func parseTools(text []byte) []wire.Tool {
	var list struct {
		Items []wire.Tool `json:"items"`
	}
	if json.Unmarshal(text, &list) != nil || slices.ContainsFunc(list.Items, func(t wire.Tool) bool { return t.Upstream == "" }) {
		return nil
	}
	return list.Items
}

// validation is the result of the command validate.
type validation struct {
	Resources int      `json:"resources"`
	Tests     int      `json:"tests"`
	HostFiles int      `json:"hostFiles,omitempty"`
	Warnings  []string `json:"warnings,omitempty"`
	// Unlisted names the upstreams whose tools are unknown.
	Unlisted []string `json:"unlisted,omitempty"`
}

func (a *app) validate() *cobra.Command {
	var from offlineFiles
	c := &cobra.Command{
		Use:   "validate -f FILE|DIR",
		Short: "Validate files without a cluster",
		Long: `Validate the fields, Cedar text and references of documents. It needs neither a node nor the secrets.

A reference to a resource that no file declares gets a warning. To supply such resources, use --context. Warnings and tests in the
context files are ignored. The command also validates configuration files for "sallyport host".`,
		Args: noArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			configuration, resources, err := from.load(c)
			if err != nil {
				return err
			}
			result := validation{Resources: resources, Tests: len(from.tests), HostFiles: from.hostFiles, Unlisted: configuration.Unlisted}
			for _, w := range configuration.Warnings {
				result.Warnings = append(result.Warnings, w.Error())
			}
			if err := a.print(c, result, func(t *table) {
				checked := counted(resources, "resource")
				if from.hostFiles > 0 {
					checked += " and " + counted(from.hostFiles, "host's file")
				}
				t.line(fmt.Sprintf("checked %s: %s", checked, counted(len(result.Warnings), "warning")))
			}); err != nil {
				return err
			}
			return from.checkStrict(configuration)
		},
	}
	from.flags(c)
	return c
}

func (a *app) policyTest() *cobra.Command {
	var from offlineFiles
	c := &cobra.Command{
		Use:   "test -f FILE|DIR",
		Short: "Run the tests in files against the policies and redactions in them",
		Long: `Run the PolicyTest documents against the other documents. The command needs neither a
node nor the secrets, and fails if a case fails.`,
		Args: noArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			configuration, _, err := from.load(c)
			if err != nil {
				return err
			}
			if len(from.tests) == 0 {
				return fmt.Errorf("there is no document of the kind %s in %s", manifest.KindPolicyTest, strings.Join(from.paths, ", "))
			}
			var results []offline.Result
			for _, test := range from.tests {
				results = append(results, configuration.Run(test, time.Now())...)
			}
			if err := a.printTestResults(c, results); err != nil {
				return err
			}
			return from.checkStrict(configuration)
		},
	}
	from.flags(c)
	return c
}

// printTestResults prints the results, and returns an error if a case has failed.
func (a *app) printTestResults(c *cobra.Command, results []offline.Result) error {
	failed := 0
	for _, r := range results {
		if !r.Passed {
			failed++
		}
	}
	err := a.print(c, map[string][]offline.Result{"items": results}, func(t *table) {
		for _, r := range results {
			if r.Passed {
				t.line("ok    " + r.Test + ": " + r.Case)
			} else {
				t.line("FAIL  " + r.Test + ": " + r.Case)
				t.line("      " + r.At + ": " + r.Failure)
			}
		}
		t.line(fmt.Sprintf("%d passed, %d failed", len(results)-failed, failed))
	})
	if err == nil && failed > 0 {
		return fmt.Errorf("%d of %s failed", failed, counted(len(results), "case"))
	}
	return err
}

func (a *app) schema() *cobra.Command {
	return &cobra.Command{
		Use:   "schema",
		Short: "Print the JSON Schema of documents, for editors",
		Args:  noArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			if a.format == "yaml" {
				return a.printData(c.OutOrStdout(), json.RawMessage(manifest.JSONSchema))
			}
			_, err := io.WriteString(c.OutOrStdout(), manifest.JSONSchema)
			return err
		},
	}
}
