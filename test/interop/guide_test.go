//go:build interop

package interop

import (
	"os"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/internal/testing/manual"
)

// guide is a page of docs/guides from which a test takes its configuration and commands.
type guide struct{ manual.Page }

func readGuide(t *testing.T, name string) guide {
	t.Helper()
	pages, err := manual.Read(os.DirFS("../.."))
	for _, page := range pages {
		if page.Path == "docs/guides/"+name {
			return guide{page}
		}
	}
	t.Fatalf("the manual has no guide %s (err %v)", name, err)
	return guide{}
}

// blocks returns the code blocks in a language that contain an example address, which it replaces by the test's own. There must be one.
func (g guide) blocks(t *testing.T, language, example, address string) (found []string) {
	t.Helper()
	for _, block := range g.Blocks {
		if block.Language == language && strings.Contains(block.Code, example) {
			found = append(found, strings.ReplaceAll(block.Code, example, address))
		}
	}
	if len(found) == 0 {
		t.Fatalf("%s has no %s block that contains %s", g.Path, language, example)
	}
	return found
}
