package manual

import (
	"fmt"
	"io/fs"
	"strings"
)

// Recipe returns the first YAML block after a heading of a page, so that a test can run the manual's own configuration. replacements are
// pairs of a placeholder, which the block must contain, and its value.
func Recipe(root fs.FS, path, heading string, replacements ...string) (string, error) {
	text, err := fs.ReadFile(root, path)
	if err != nil {
		return "", err
	}
	_, section, _ := strings.Cut(string(text), "# "+heading+"\n")
	for _, block := range parse(path, section).Blocks {
		if block.Language != "yaml" {
			continue
		}
		for i := 0; i < len(replacements); i += 2 {
			if !strings.Contains(block.Code, replacements[i]) {
				return "", fmt.Errorf("the recipe %q in %s does not contain %q", heading, path, replacements[i])
			}
		}
		return strings.NewReplacer(replacements...).Replace(block.Code), nil
	}
	return "", fmt.Errorf("%s has no YAML block after the heading %q", path, heading)
}
