package manual

import (
	"io/fs"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
)

const index = "docs/README.md"

var (
	guide         = regexp.MustCompile(`^docs/(start|guides|operate)/`)
	dottedNumber  = regexp.MustCompile(`\d+(\.\d+)+`)
	changelogPart = regexp.MustCompile(`(?m)^## (Unreleased|[\d.]+)`)
)

func TestIndexListsEveryPage(t *testing.T) {
	for _, name := range unlistedPages(readPages(t, os.DirFS(repository))) {
		t.Errorf("%s does not list %s", index, name)
	}
}

func TestNoGuideNamesAnOldRelease(t *testing.T) {
	for _, found := range oldReleasesInGuides(t, readPages(t, os.DirFS(repository))) {
		t.Errorf("%s: move that to the changelog or the reference", found)
	}
}

func TestDocChecksDetectUnlistedPagesAndMentionsOfOldVersions(t *testing.T) {
	pages := readPages(t, fstest.MapFS{
		"CHANGELOG.md":               {Data: []byte("## Compatibility\n## 0.3.0\n## 0.2.0\n## 0.1.0\n")},
		index:                        {Data: []byte("[a](operate/a.md) [c](reference/c.md)")},
		"docs/operate/a.md":          {Data: []byte("Run 0.3.0 at 10.0.2.0 for 0.2 seconds, and not 0.2.0.")},
		"docs/guides/providers/b.md": {Data: []byte("```sh\ninstall v0.1.0\n```\n")},
		"docs/reference/c.md":        {Data: []byte("0.1.0 has another format.")},
	})
	if got, want := unlistedPages(pages), []string{"docs/guides/providers/b.md"}; !slices.Equal(got, want) {
		t.Errorf("got the unlisted pages %q, want %q", got, want)
	}
	want := []string{"docs/operate/a.md names 0.2.0", "docs/guides/providers/b.md names 0.1.0"}
	if got := oldReleasesInGuides(t, pages); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func readPages(t *testing.T, root fs.FS) []Page {
	t.Helper()
	pages, err := Read(root)
	if err != nil || len(pages) == 0 {
		t.Fatalf("found %d pages (err %v), want some", len(pages), err)
	}
	return pages
}

// findPage returns the page of the manual with the given path, or an empty Page if there is none.
func findPage(pages []Page, path string) Page {
	for _, page := range pages {
		if page.Path == path {
			return page
		}
	}
	return Page{}
}

func unlistedPages(pages []Page) (unlisted []string) {
	listed := linkTargets(findPage(pages, index))
	for _, page := range pages {
		if strings.HasPrefix(page.Path, "docs/") && page.Path != index && !slices.Contains(listed, page.Path) {
			unlisted = append(unlisted, page.Path)
		}
	}
	return unlisted
}

// oldReleasesInGuides finds the guides that mention an old version number. All releases in the changelog except the newest count as old.
func oldReleasesInGuides(t *testing.T, pages []Page) (found []string) {
	t.Helper()
	releases := changelogPart.FindAllStringSubmatch(findPage(pages, "CHANGELOG.md").Prose, -1)
	if len(releases) < 2 {
		t.Fatalf("the changelog has the releases %q, want at least two", releases)
	}
	for _, page := range pages {
		if !guide.MatchString(page.Path) {
			continue
		}
		numbers := dottedNumber.FindAllString(page.Text, -1)
		for _, old := range releases[1:] {
			if slices.Contains(numbers, old[1]) {
				found = append(found, page.Path+" names "+old[1])
			}
		}
	}
	return found
}
