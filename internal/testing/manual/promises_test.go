package manual

import (
	"os"
	"path"
	"regexp"
	"strings"
	"testing"
)

var linkToTest = regexp.MustCompile(`\[(Test\w+)\]\(([^)]+)\)`)

func TestEveryDocumentedGuaranteeCitesTestsThatExist(t *testing.T) {
	const docs = repository + "/docs/review"
	page, err := os.ReadFile(path.Join(docs, "promises.md"))
	if err != nil {
		t.Fatal(err)
	}
	promises := strings.Split(string(page), "\n## ")[1:]
	if len(promises) == 0 {
		t.Fatal("promises.md has no section")
	}
	for _, promise := range promises {
		title, _, _ := strings.Cut(promise, "\n")
		links := linkToTest.FindAllStringSubmatch(promise, -1)
		if len(links) == 0 {
			t.Errorf("the promise %q links to no test", title)
		}
		for _, link := range links {
			name, file := link[1], link[2]
			source, err := os.ReadFile(path.Join(docs, file))
			if err != nil || !strings.Contains(string(source), "\nfunc "+name+"(") {
				t.Errorf("the promise %q names %s, which is not in %s (err %v)", title, name, file, err)
			}
		}
	}
}
