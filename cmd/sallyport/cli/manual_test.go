package cli

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/internal/testing/manual"
)

const repository = "../../.."

func manualPages(t *testing.T) []manual.Page {
	t.Helper()
	pages, err := manual.Read(os.DirFS(repository))
	if err != nil || len(pages) == 0 {
		t.Fatalf("found %d manual pages (err %v), want some", len(pages), err)
	}
	return pages
}

var (
	// invocation matches a sallyport command line in a shell script. It does not match "sallyport" as an argument, such as the
	// name of a Kubernetes namespace.
	invocation = regexp.MustCompile(`(?m)(?:^|[(|;]|&&| --) *(?:\w+=(?:\$\([^)]*\)|\S*) +)*(sallyport [^\n;&]*)`)
	inlineCall = regexp.MustCompile("`(sallyport [a-z][^`]*)`")
	makeCall   = regexp.MustCompile("(?m)(?:^|`)make ([a-z-]+)")
)

// Some examples in the manual cannot be run by a test. This test checks at least that the commands and flags in all examples exist.
func TestManualCommandsExist(t *testing.T) {
	makefile, err := os.ReadFile(repository + "/Makefile")
	if err != nil {
		t.Fatal(err)
	}
	for _, page := range manualPages(t) {
		for _, block := range page.Blocks {
			if !slices.Contains([]string{"sh", "bash", "shell", "console"}, block.Language) {
				continue
			}
			if !runMark.MatchString(block.Mark) && !strings.HasPrefix(block.Mark, "not run: ") {
				t.Errorf("%s: put <!-- run --> or <!-- not run: REASON --> on the line before the block", block.At)
			}
			for _, call := range invocation.FindAllStringSubmatch(strings.ReplaceAll(block.Code, "\\\n", ""), -1) {
				line, _, _ := strings.Cut(call[1], " #")
				if err := commandExists(line); err != nil {
					t.Errorf("%s: the command %s is invalid: %v", block.At, line, err)
				}
			}
		}
		for _, call := range inlineCall.FindAllStringSubmatch(page.Prose, -1) {
			if err := commandExists(strings.ReplaceAll(call[1], "\n", " ")); err != nil {
				t.Errorf("%s: the command %s is invalid: %v", page.Path, call[1], err)
			}
		}
		for _, call := range makeCall.FindAllStringSubmatch(page.Text, -1) {
			if !strings.Contains(string(makefile), "\n"+call[1]+":") {
				t.Errorf("%s: the Makefile has no target %s", page.Path, call[1])
			}
		}
	}
}

// commandExists checks that the subcommand and the flags in a command line exist. It ignores their values, which are often placeholders.
func commandExists(line string) error {
	c, rest, err := (&app{}).root().Find(shellWords(line))
	if err != nil {
		return err
	}
	c.InitDefaultHelpFlag()
	c.InitDefaultVersionFlag()
	for _, word := range rest {
		name, _, _ := strings.Cut(strings.TrimLeft(word, "-"), "=")
		switch {
		case !strings.HasPrefix(word, "-") || name == "":
			if isGroup(c) {
				return usagef("unknown command %s", word)
			}
		case c.Flag(name) == nil && (len(name) > 1 || c.Flags().ShorthandLookup(name) == nil):
			return usagef("unknown flag %s", word)
		}
	}
	path := strings.Join(commandPath(c), " ")
	if (path == "set" || path == "create") && strings.Contains(line, "=") && !strings.Contains(line, "FIELD") {
		// The commands "set" and "create" take FIELD=VALUE arguments. Use checkCommandLine to verify that the fields exist.
		return checkCommandLine(path, line)
	}
	return nil
}

func TestCheckerOfManualExamplesRejectsUnknownCommandsFlagsAndFields(t *testing.T) {
	for _, line := range []string{
		"sallyport node begin", "A=$(cat a) sallyport get --all", "a=$(sallyport tokens issue)", "kubectl exec a -- sallyport get -z",
		"sallyport set agent a role=b",
	} {
		if call := invocation.FindStringSubmatch(line); call == nil || commandExists(call[1]) == nil {
			t.Errorf("the invalid command %s was accepted", line)
		}
	}
}

var declaration = regexp.MustCompile(`kind: (\w+),?\s+metadata:\s+\{?name: ([\w-]+)`)

// demoResources returns the file that declares each of the demo's resources, by KIND/NAME.
func demoResources(t *testing.T) map[string]string {
	files, _ := filepath.Glob("../demo/*.yaml") // Glob fails only for a malformed pattern.
	declared := map[string]string{}
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		for _, found := range declaration.FindAllStringSubmatch(string(text), -1) {
			declared[found[1]+"/"+found[2]] = file
		}
	}
	if len(declared) == 0 {
		t.Fatal("found no documents in the demo")
	}
	return declared
}

// Applying a YAML document replaces the whole resource. If the manual declared a resource twice, the second example would undo the
// reader's earlier settings.
func TestManualDeclaresEachResourceOnce(t *testing.T) {
	// Readers try the manual's examples in the demo, so an example must not replace one of the demo's resources either.
	declared := demoResources(t)
	inDemo := len(declared)
	for _, page := range manualPages(t) {
		// Skip the provider guides, because a reader follows only one of them. Also skip the resource reference, because its examples
		// are not meant to be applied.
		isRecipe := strings.HasPrefix(page.Path, "docs/guides/providers/") || page.Path == "docs/reference/providers.md"
		if !strings.HasPrefix(page.Path, "docs/") || isRecipe || page.Path == "docs/reference/resources.md" {
			continue
		}
		for _, block := range page.Blocks {
			for _, found := range declaration.FindAllStringSubmatch(block.Code, -1) {
				name := found[1] + "/" + found[2]
				if first, ok := declared[name]; ok {
					t.Errorf("%s replaces the %s of %s: use sallyport set, or another name", block.At, name, first)
				}
				declared[name] = block.At
			}
		}
	}
	if len(declared) == inDemo {
		t.Error("found no documents in the manual")
	}
}

func TestManualResourcesAreValid(t *testing.T) {
	const upstream = "apiVersion: sallyport/v1\nkind: Upstream\nmetadata: {name: a}\nspec:\n  url: https://a.example/mcp\n  "
	for _, page := range manualPages(t) {
		for _, block := range page.Blocks {
			text := block.Code
			if strings.HasPrefix(text, "credential:") {
				text = upstream + strings.ReplaceAll(text, "\n", "\n  ")
			}
			if !strings.HasPrefix(text, "apiVersion: sallyport/") {
				continue
			}
			documents, err := manifest.ParseYAML("block", []byte(text))
			if err != nil {
				t.Errorf("%s: the YAML does not parse: %v", block.At, err)
			}
			for _, d := range documents {
				if problems := d.Validate(); len(problems) > 0 {
					t.Errorf("%s: the resource is invalid: %v", block.At, problems)
				}
			}
		}
	}
}

// Readers search the troubleshooting page for the text of an error, so every message that it quotes must still appear in the source code.
func TestTroubleshootingQuotesRealMessages(t *testing.T) {
	var source strings.Builder
	root := os.DirFS(repository)
	for _, dir := range []string{"api", "cmd", "node", "internal/mcp", "cluster", "raftfsm"} {
		err := fs.WalkDir(root, dir, func(path string, _ fs.DirEntry, err error) error {
			if err != nil || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
				return err
			}
			text, err := fs.ReadFile(root, path)
			source.Write(text)
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	page, err := fs.ReadFile(root, "docs/reference/troubleshooting.md")
	firstCells := regexp.MustCompile("(?m)^\\| `(.*?)` \\|").FindAllSubmatch(page, -1)
	if err != nil || len(firstCells) == 0 {
		t.Fatalf("found %d messages (err %v), want some", len(firstCells), err)
	}
	for _, cell := range firstCells {
		for message := range strings.SplitSeq(string(cell[1]), "`, `") {
			if !strings.Contains(source.String(), message) {
				t.Errorf("no code produces the message %q", message)
			}
		}
	}
}
