// Package manual reads the repository's Markdown pages for the tests that check them. CONTRIBUTING.md describes the marks on code blocks.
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
