package main

import (
	"io/fs"
	"path"
	"regexp"
	"slices"
	"strings"
)

// relativeLink matches the path in a Markdown link without a scheme, and the "#" or ")" that ends it.
var relativeLink = regexp.MustCompile(`\]\(([^):#\s]+)([#)])`)

// manualFiles lists the pages and pictures of the manual, without their data.
func manualFiles(source fs.FS) ([]content, error) {
	files := []content{
		{archived: "README.md", installed: docDir + "/overview.md"}, // the manual's index is a package's README.md
		{archived: "CHANGELOG.md", installed: docDir + "/CHANGELOG.md"},
		{archived: "SECURITY.md", installed: docDir + "/SECURITY.md"},
	}
	err := fs.WalkDir(source, "docs", func(name string, entry fs.DirEntry, err error) error {
		if err == nil && !entry.IsDir() {
			files = append(files, content{archived: name, installed: docDir + strings.TrimPrefix(name, "docs")})
		}
		return err
	})
	return files, err
}

func archivedPath(c content) string  { return c.archived }
func installedPath(c content) string { return c.installed }

// adaptLinks returns the contents with links that work when each file is at pathOf(file). The pages are written for the layout of the
// repository, which archives share. A link to a file that is not among the contents leads to the repository on the web.
func adaptLinks(contents []content, pathOf func(content) string) []content {
	shipped := map[string]string{}
	for _, c := range contents {
		shipped[c.archived] = pathOf(c)
	}
	contents = slices.Clone(contents)
	for i, page := range contents {
		if path.Ext(page.archived) != ".md" {
			continue
		}
		contents[i].data = relativeLink.ReplaceAllFunc(page.data, func(link []byte) []byte {
			parts := relativeLink.FindStringSubmatch(string(link))
			file := path.Join(path.Dir(page.archived), parts[1])
			target := homepage + "/blob/HEAD/" + file
			if at, ok := shipped[file]; ok {
				target = relativePath(pathOf(page), at)
			}
			return []byte("](" + target + parts[2])
		})
	}
	return contents
}

// relativePath returns the path by which the file from links to the file to.
func relativePath(from, to string) string {
	up, down := strings.Split(from, "/"), strings.Split(to, "/")
	for len(up) > 1 && len(down) > 1 && up[0] == down[0] {
		up, down = up[1:], down[1:]
	}
	return strings.Repeat("../", len(up)-1) + path.Join(down...)
}
