package manual

import (
	"io/fs"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
)

const repository = "../../.."

var (
	link        = regexp.MustCompile(`\]\(([^):\s]+)\)`) // link matches relative Markdown links.
	heading     = regexp.MustCompile(`(?m)^#+ (.*)$`)
	punctuation = regexp.MustCompile(`[^\pL\pN _-]`)
	// mention matches a reference to a page of the manual in a message, a comment or a deployment file. The reference may be a path in the
	// repository, the path at which a package installs the page, or a URL.
	mention = regexp.MustCompile(`(?:(?:^|[^/\w]|\\[nt]|[.}]/|/sallyport/blob/[^/]+/)docs|/doc/sallyport)/([\w/-]+\.md(?:#[\w-]+)?)`)
	// quotedSection matches a reference to a section of the manual, such as `"Replace a machine" in docs/operate/add-nodes.md`.
	quotedSection = regexp.MustCompile(`"([^"]+)" (?:in|of) (docs/[\w/-]+\.md)`)
)

func TestDocumentationHasNoBrokenLinks(t *testing.T) {
	for _, problem := range brokenLinks(t, os.DirFS(repository)) {
		t.Error(problem)
	}
}

func TestBrokenLinksAreFound(t *testing.T) {
	for _, c := range []struct{ file, text, broken string }{
		{"README.md", "[a](docs/guides/a.md#a-nodes-key) [b](https://example.com/gone.md)", ""},
		{"README.md", "[a](docs/guides/a.md#comment)", "docs/guides/a.md#comment"},
		{"docs/guides/providers/b.md", "[a](../a.md) ![b](../../images/gone.png)", "docs/images/gone.png"},
		{"docs/b.md", "# Here\n[a](#here) [b](#gone)", "docs/b.md#gone"},
		{"deploy/examples/a/README.md", "[a](../../../docs/guides/a.md) [b](../../docs/guides/a.md)", "deploy/docs/guides/a.md"},
		{"deploy/examples/a/README.md", "[b](../b/README.md)", "deploy/examples/b/README.md"},
		{"deploy/values.yaml", "# See docs/guides/a.md and docs/a.md.", "docs/a.md"},
		{"deploy/values.yaml", `# See "A node's key" in docs/guides/a.md, and "Old title" of docs/guides/a.md.`, "docs/guides/a.md#old-title"},
		{"deploy/a.service", "Documentation=file:/usr/share/doc/sallyport/a.md", "docs/a.md"},
		{"deploy/alerts.yaml", "runbook_url: https://github.com/sallyport-gateway/sallyport/blob/HEAD/docs/a.md#b", "docs/a.md#b"},
		{"deploy/NOTES.txt", "docs/README.md lists the pages.", "docs/README.md"},
		{"cmd/hints.go", `print("See\ndocs/a.md")`, "docs/a.md"},
		{"test/a.mjs", "read(`${REPOSITORY}/docs/a.md`)", "docs/a.md"},
		{"Makefile", "cat ../docs/a.md", "docs/a.md"},
		{"node/sources.go", "// https://github.com/other/project/blob/main/docs/a.md", ""},
	} {
		got := brokenLinks(t, fstest.MapFS{
			"docs/guides/a.md": {Data: []byte("# A node's `key`\n```sh\n# comment\n```\n")},
			c.file:             {Data: []byte(c.text)},
		})
		var want []string
		if c.broken != "" {
			want = []string{c.file + ": broken link to " + c.broken}
		}
		if !slices.Equal(got, want) {
			t.Errorf("%q: got %q, want %q", c.text, got, want)
		}
	}
}

// brokenLinks returns the broken links in Markdown files, and the references in other files to pages of the manual that do not exist.
func brokenLinks(t *testing.T, root fs.FS) (problems []string) {
	t.Helper()
	targets, anchors := map[string][]string{}, map[string]bool{}
	err := fs.WalkDir(root, ".", func(name string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case entry.IsDir() && slices.Contains([]string{".git", "bin", "manual", "node_modules", "testdata"}, entry.Name()):
			return fs.SkipDir
		case !entry.Type().IsRegular():
			return nil
		}
		text, err := fs.ReadFile(root, name)
		if path.Ext(name) != ".md" {
			targets[name] = mentionedPages(string(text))
			return err
		}
		page := parse(name, string(text))
		targets[name] = linkTargets(page)
		for _, h := range heading.FindAllStringSubmatch(page.Prose, -1) {
			anchors[name+anchor(h[1])] = true
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	for name, linked := range targets {
		for _, target := range linked {
			if _, err := fs.Stat(root, target); err != nil && !anchors[target] {
				problems = append(problems, name+": broken link to "+target)
			}
		}
	}
	slices.Sort(problems)
	return problems
}

// anchor returns the fragment that GitHub gives to a heading.
func anchor(title string) string {
	return "#" + strings.ReplaceAll(punctuation.ReplaceAllString(strings.ToLower(title), ""), " ", "-")
}

// linkTargets returns the targets of a page's links, relative to the repository's root.
func linkTargets(page Page) (targets []string) {
	for _, l := range link.FindAllStringSubmatch(page.Prose, -1) {
		if strings.HasPrefix(l[1], "#") {
			targets = append(targets, page.Path+l[1])
		} else {
			targets = append(targets, path.Join(path.Dir(page.Path), l[1]))
		}
	}
	return targets
}

func mentionedPages(text string) (targets []string) {
	for line := range strings.Lines(text) {
		// Most lines name no Markdown file, and skipping them here is much faster than running the regular expressions.
		if !strings.Contains(line, ".md") {
			continue
		}
		for _, m := range mention.FindAllStringSubmatch(line, -1) {
			targets = append(targets, "docs/"+m[1])
		}
		for _, m := range quotedSection.FindAllStringSubmatch(line, -1) {
			targets = append(targets, m[2]+anchor(m[1]))
		}
	}
	return targets
}
