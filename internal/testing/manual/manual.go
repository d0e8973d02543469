// Package manual reads the repository's Markdown pages for the tests that check them.
//
// Every shell block needs a mark on the line before it. The marked blocks of a page run in order.
//
//	<!-- run -->                     The block must succeed in bash. Exported variables carry over. A node that it starts keeps running.
//	<!-- run, prints "TEXT" -->      Its output must also contain the text.
//	<!-- run, fails with "TEXT" -->  It must fail with that text.
//	<!-- run on b -->                It runs on machine b, c or d instead of a.
//	<!-- run stopped -->             All nodes are killed first.
//	<!-- not run: REASON -->         Only the names of its sallyport commands and flags are checked.
//	<!-- serve -->                   A Go block is built and started. It listens at 127.0.0.1:9100.
//	<!-- file: NAME -->              A YAML block is saved under that name.
//	<!-- apply -->                   A YAML block is applied.
//
// cmd/sallyport/cli/manual_run_test.go runs the blocks. Unless its first marked block bootstraps a node, a page gets one that
// testdata/manual.sh has prepared there. The page on recovery instead continues with the cluster and the backup that its prerequisites
// leave. The test replaces /var/lib/sallyport with a temporary directory, and the example hosts with servers on free loopback ports.
//
// A block that runs "sallyport create" finds that name free. The manual declares each resource once, and changes it with "sallyport set".
// A guide may not name an old release.
package manual

import (
	"fmt"
	"io/fs"
	"regexp"
	"strings"
)

// Page is a Markdown file, split into prose and code.
type Page struct {
	Path   string // relative to the repository root
	Text   string
	Prose  string // Text without its code blocks
	Blocks []Block
}

// Block is a fenced code block.
type Block struct {
	At       string // path:line
	Language string
	Mark     string // the HTML comment on the line before it
	Code     string
}

// Read reads the pages at the root of the repository, in bench and in docs.
func Read(root fs.FS) ([]Page, error) {
	var pages []Page
	for _, pattern := range []string{"*.md", "bench/*.md", "docs/*.md", "docs/*/*.md", "docs/*/*/*.md"} {
		paths, err := fs.Glob(root, pattern)
		if err != nil {
			return nil, err
		}
		for _, path := range paths {
			text, err := fs.ReadFile(root, path)
			if err != nil {
				return nil, err
			}
			pages = append(pages, parse(path, string(text)))
		}
	}
	return pages, nil
}

var fenced = regexp.MustCompile("(?m)(?:^ *<!-- (.*) -->\n)?^( *)```(.*)\n((?s:.*?))^ *```$")

func parse(path, text string) Page {
	page := Page{Path: path, Text: text, Prose: fenced.ReplaceAllString(text, "")}
	for _, at := range fenced.FindAllStringIndex(text, -1) {
		parts := fenced.FindStringSubmatch(text[at[0]:at[1]])
		block := Block{At: fmt.Sprintf("%s:%d", path, 1+strings.Count(text[:at[0]], "\n")), Mark: parts[1], Language: parts[3]}
		for line := range strings.Lines(parts[4]) {
			block.Code += strings.TrimPrefix(line, parts[2]) // a block in a list is indented
		}
		page.Blocks = append(page.Blocks, block)
	}
	return page
}
