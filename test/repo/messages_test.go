package repo

import (
	"fmt"
	"go/ast"
	"go/token"
	"path"
	"regexp"
	"slices"
	"strings"
)

// upstreamInProse matches the word in a sentence or command, but not as a field, parameter or path.
var upstreamInProse = regexp.MustCompile(`\b(?i:the|an|this|its|no|of|all|for|at|sallyport \w+) upstreams?\b[^:/=]|--upstream|UPSTREAM`)

var productFolders = []string{"api", "cmd", "node", "internal", "transport"}

// translators lists the files that replace the word.
var translators = []string{"cmd/sallyport/cli/server_word.go", "api/wire/revocations.go"}

// upstreamInMessages reports the strings that say "upstream" to people, who know it as a server. The API's own description keeps the word,
// because its fields have that name.
func upstreamInMessages(positions *token.FileSet, name string, file *ast.File) (found []string) {
	folder, _, _ := strings.Cut(name, "/")
	isProduct := slices.Contains(productFolders, folder)
	isExempt := slices.Contains(translators, name) || (within(name, "node/admin") && path.Base(name) == "api.go")
	if !isProduct || isExempt || strings.HasSuffix(name, "_test.go") {
		return nil
	}
	ast.Inspect(file, func(node ast.Node) bool {
		if _, isField := node.(*ast.Field); isField { // tags describe the API
			return false
		}
		if literal, ok := node.(*ast.BasicLit); ok && upstreamInProse.MatchString(literal.Value) {
			found = append(found, fmt.Sprintf(`%s: say "server" instead of "upstream"`, positions.Position(literal.Pos())))
		}
		return true
	})
	return found
}
