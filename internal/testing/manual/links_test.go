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

var (
	link        = regexp.MustCompile(`\]\(([^):\s]+)\)`) // without a scheme
	heading     = regexp.MustCompile(`(?m)^#+ (.*)$`)
	punctuation = regexp.MustCompile(`[^\pL\pN _-]`)
	// mention is a page that code or a deployment file names, in the repository or as a package installs it.
	mention = regexp.MustCompile(`(?:[^/\w]docs|\.\./docs|/doc/sallyport)/([a-z0-9/-]+\.md(?:#[\w-]+)?)`)
)

func TestDocumentationHasNoBrokenLinks(t *testing.T) {
	for _, problem := range brokenLinks(t, os.DirFS("../../..")) {
		t.Error(problem)
	}
}

func TestBrokenLinksAreFound(t *testing.T) {
	got := brokenLinks(t, fstest.MapFS{
		"README.md":     {Data: []byte("[a](docs/a.md#a-nodes-key) [b](docs/a.md#comment) [c](https://example.com) [d](gone.md)")},
		"docs/a.md":     {Data: []byte("# A node's `key`\n[up](../README.md) [here](#a-nodes-key)\n```sh\n# comment\n```\n")},
		"docs/b.md":     {},
		"deploy/x.yaml": {Data: []byte("# See docs/a.md and docs/moved.md.")},
	})
	want := []string{
		"README.md: broken link to docs/a.md#comment", "README.md: broken link to gone.md", "README.md does not list docs/b.md",
		"deploy/x.yaml: broken link to docs/moved.md",
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func brokenLinks(t *testing.T, root fs.FS) (problems []string) {
	t.Helper()
	pages, err := Read(root)
	if err != nil {
		t.Fatal(err)
	}
	anchors, readme := map[string]bool{}, ""
	for _, page := range pages {
		if page.Path == "README.md" {
			readme = page.Prose
		}
		for _, h := range heading.FindAllStringSubmatch(page.Prose, -1) {
			anchors[page.Path+"#"+strings.ReplaceAll(punctuation.ReplaceAllString(strings.ToLower(h[1]), ""), " ", "-")] = true
		}
	}
	check := func(from, target string) {
		if _, err := fs.Stat(root, target); err != nil && !anchors[target] {
			problems = append(problems, from+": broken link to "+target)
		}
	}
	for _, page := range pages {
		for _, l := range link.FindAllStringSubmatch(page.Prose, -1) {
			if strings.HasPrefix(l[1], "#") {
				check(page.Path, page.Path+l[1])
			} else {
				check(page.Path, path.Join(path.Dir(page.Path), l[1]))
			}
		}
		if path.Dir(page.Path) == "docs" && !strings.Contains(readme, "("+page.Path) {
			problems = append(problems, "README.md does not list "+page.Path)
		}
	}
	err = fs.WalkDir(root, ".", func(name string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case entry.IsDir() && slices.Contains([]string{".git", "bin", "docs", "manual", "node_modules", "testdata"}, entry.Name()):
			return fs.SkipDir
		case !entry.Type().IsRegular() || path.Dir(name) == ".":
			return nil
		}
		text, err := fs.ReadFile(root, name)
		for line := range strings.Lines(string(text)) {
			if strings.Contains(line, ".md") { // much faster than the expression
				for _, m := range mention.FindAllStringSubmatch(line, -1) {
					check(name, "docs/"+m[1])
				}
			}
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return problems
}
