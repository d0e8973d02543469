package repo

import (
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
	"unicode/utf8"
)

const module = "github.com/sallyport-gateway/sallyport"

// root is the path of the repository.
const root = "../.."

// vagueNames are package names that do not describe their contents.
var vagueNames = []string{"util", "utils", "common", "helper", "helpers", "misc"}

func TestRepositoryFollowsTheLayoutAndImportRules(t *testing.T) {
	found, err := violations(os.DirFS(root))
	if err != nil {
		t.Fatal(err)
	}
	for _, v := range found {
		t.Error(v)
	}
}

// violations checks every Go file in a tree, whatever its build tags, and returns a message for each violation of the layout rules.
func violations(tree fs.FS) ([]string, error) {
	var found []string
	documented := map[string]bool{}
	err := fs.WalkDir(tree, ".", func(name string, entry fs.DirEntry, err error) error {
		switch {
		case errors.Is(err, fs.ErrNotExist):
			return nil // A file that has vanished is skipped, because a concurrent build may remove its temporary files during the walk.
		case err != nil:
			return err
		case entry.IsDir() && ignoredByGo(name):
			return fs.SkipDir
		case entry.IsDir() || path.Ext(name) != ".go":
			return nil
		}
		source, err := fs.ReadFile(tree, name)
		if err != nil {
			return err
		}
		positions := token.NewFileSet()
		file, err := parser.ParseFile(positions, name, source, parser.ParseComments|parser.SkipObjectResolution)
		if err != nil {
			return err
		}
		found = slices.Concat(found, fileViolations(name, file), longLines(name, string(source)), hiddenAssignments(positions, file))
		found = slices.Concat(found, mixedOperators(positions, file), uncontainedPanics(positions, name, file))
		found = append(found, upstreamInMessages(positions, name, file)...)
		if !strings.HasSuffix(name, "_test.go") {
			found = append(found, handmadeRequests(positions, file)...)
			dir := path.Dir(name)
			documented[dir] = documented[dir] || strings.TrimSpace(file.Doc.Text()) != ""
		}
		return nil
	})
	for dir, ok := range documented {
		if !ok {
			found = append(found, fmt.Sprintf("%s: the package has no doc comment that states its purpose", dir))
		}
	}
	slices.Sort(found)
	return found, err
}

func longLines(name, source string) (found []string) {
	const maxLength = 140
	for i, line := range strings.Split(source, "\n") {
		if utf8.RuneCountInString(line) > maxLength {
			found = append(found, fmt.Sprintf("%s:%d: the line has more than %d characters", name, i+1, maxLength))
		}
	}
	return found
}

// mixedOperators finds each && that is an operand of || without parentheses.
func mixedOperators(positions *token.FileSet, file *ast.File) (found []string) {
	for node := range ast.Preorder(file) {
		or, ok := node.(*ast.BinaryExpr)
		if !ok || or.Op != token.LOR {
			continue
		}
		for _, operand := range []ast.Expr{or.X, or.Y} {
			if and, ok := operand.(*ast.BinaryExpr); ok && and.Op == token.LAND {
				found = append(found, fmt.Sprintf("%s: && and || are mixed: put parentheses around %s",
					positions.Position(and.Pos()), types.ExprString(and)))
			}
		}
	}
	return found
}

// hiddenAssignments finds code such as `if x.f = g(); ok {`, where the header of an if or a switch assigns to a field, an element or the
// target of a pointer. Readers easily overlook such a side effect.
func hiddenAssignments(positions *token.FileSet, file *ast.File) (found []string) {
	for node := range ast.Preorder(file) {
		for _, target := range headerTargets(node) {
			if _, isVariable := target.(*ast.Ident); isVariable {
				continue
			}
			at := positions.Position(target.Pos())
			found = append(found, fmt.Sprintf("%s:%d: the header assigns to %s: move the assignment to its own line",
				at.Filename, at.Line, types.ExprString(target)))
		}
	}
	return found
}

// headerTargets returns the expressions to which the header of an if or a switch assigns, and nil for any other node.
func headerTargets(node ast.Node) []ast.Expr {
	var header ast.Stmt
	switch statement := node.(type) {
	case *ast.IfStmt:
		header = statement.Init
	case *ast.SwitchStmt:
		header = statement.Init
	case *ast.TypeSwitchStmt:
		header = statement.Init
	}
	switch statement := header.(type) {
	case *ast.AssignStmt:
		return statement.Lhs
	case *ast.IncDecStmt:
		return []ast.Expr{statement.X}
	}
	return nil
}

// handmadeRequests finds policy.Request literals. Code must call policy.NewRequest instead, so that the request's time is always set.
func handmadeRequests(positions *token.FileSet, file *ast.File) (found []string) {
	for node := range ast.Preorder(file) {
		if literal, ok := node.(*ast.CompositeLit); ok && len(literal.Elts) > 0 && types.ExprString(literal.Type) == "policy.Request" {
			found = append(found, fmt.Sprintf("%s: a policy.Request is filled by hand: use policy.NewRequest", positions.Position(node.Pos())))
		}
	}
	return found
}

func ignoredByGo(dir string) bool {
	name := path.Base(dir)
	return dir != "." && (strings.HasPrefix(name, ".") || strings.HasPrefix(name, "_") || name == "testdata" || name == "node_modules")
}

func fileViolations(name string, file *ast.File) []string {
	found := forbiddenImports(name, file)
	dir := path.Dir(name)
	for _, decl := range file.Decls {
		if f, isFunc := decl.(*ast.FuncDecl); isFunc && f.Recv == nil && f.Name.Name == "init" {
			found = append(found, fmt.Sprintf("%s: has a func init: construct what it prepares where it is used", name))
		}
	}
	for _, word := range []string{path.Base(dir), strings.TrimSuffix(file.Name.Name, "_test")} {
		if slices.Contains(vagueNames, word) {
			found = append(found, fmt.Sprintf("%s: the package name %s is too vague: name the package after its contents", name, word))
			break
		}
	}
	return found
}

func within(dir, folder string) bool {
	return dir == folder || strings.HasPrefix(dir, folder+"/")
}

func TestLayoutCheckDetectsForbiddenImportsAndStyleViolations(t *testing.T) {
	const doc = "// Package p is for this test.\n"
	imports := func(paths ...string) string {
		source := doc + "package p\n"
		for _, p := range paths {
			if own, ok := strings.CutPrefix(p, "sallyport/"); ok {
				p = module + "/" + own
			}
			source += "import _ \"" + p + "\"\n"
		}
		return source
	}
	function := func(body string) string { return doc + "package p\nfunc f() { " + body + " }\n" }
	tests := map[string]struct {
		file, source string
		want         string // want is a part of the only expected violation message, or empty if the file is valid.
	}{
		"outside modules are free":          {"crypto/a.go", imports("crypto/tls", "github.com/tink-crypto/tink-go/v2/aead"), ""},
		"module with a longer name":         {"crypto/a.go", imports("sallyport-extras/internal/mcp"), ""},
		"crypto imports transport":          {"crypto/a.go", imports("sallyport/transport"), "crypto may not import transport"},
		"crypto imports its own folder":     {"crypto/a.go", imports("sallyport/crypto/kms"), ""},
		"crypto subfolder is crypto":        {"crypto/kms/a.go", imports("sallyport/raftfsm"), "crypto may not import raftfsm"},
		"prefix is not a folder":            {"crypto/a.go", imports("sallyport/cryptography"), "crypto may not import cryptography"},
		"transport test imports crypto":     {"transport/a_test.go", imports("sallyport/crypto"), ""},
		"transport test imports the server": {"transport/a_test.go", imports("sallyport/node/server"), "transport may not import node/server"},
		"policy test imports identity":      {"node/policy/a_test.go", imports("sallyport/node/identity"), ""},
		"policy imports leaf and cluster":   {"node/policy/a.go", imports("sallyport/internal/mcp", "sallyport/cluster"), ""},
		"longest folder applies":            {"cmd/sallyport/cli/a.go", imports("sallyport/node/server"), ""},
		"a later part of the admin API":     {"node/admin/internal/route/a.go", imports("sallyport/node/admin/internal/tokens"), "comes later"},
		"a later part of the contract":      {"api/wire/a.go", imports("sallyport/api/client"), "comes later"},
		"the contract imports the node":     {"api/wire/a.go", imports("sallyport/node/config"), "api may not import node/config"},
		"a lower folder of node":            {"node/credential/a.go", imports("sallyport/node/policy/approval"), ""},
		"a higher folder of node":           {"node/policy/dailycap/a.go", imports("sallyport/node/credential"), "node/policy may not import"},
		"a call imports the contract":       {"node/gateway/a.go", imports("sallyport/api/wire"), "node/gateway may not import api/wire"},
		"a call writes an audit record":     {"node/gateway/a.go", imports("sallyport/api/auditrecord"), ""},
		"the console reads the state":       {"node/web/adminconsole/a.go", imports("sallyport/raftfsm"), "may not import raftfsm"},
		"a bare goroutine in the client":    {"api/client/a.go", function("go f()"), "use task.Go"},
		"upstream in the client":            {"api/client/a.go", function(`f("there is no upstream %q")`), `say "server"`},
		"mechanisms are free":               {"crypto/a.go", imports("sallyport/internal/lru"), ""},
		"folder without a rule":             {"node/webhooks/a.go", imports(), "no import rule for this folder"},
		"test in a folder without a rule":   {"extras/a_test.go", imports(), "no import rule for this folder"},
		"no doc comment":                    {"crypto/a.go", "package crypto\n", "crypto: the package has no doc comment"},
		"build constraint is no doc":        {"crypto/a.go", "//go:build linux\n\npackage crypto\n", "crypto: the package has no doc comment"},
		"doc in a test does not count":      {"crypto/a_test.go", imports(), ""},
		"init":                              {"crypto/a.go", doc + "package p\nfunc init() {}\n", "has a func init"},
		"method named init":                 {"crypto/a.go", doc + "package p\ntype t int\nfunc (t) init() {}\n", ""},
		"folder named utils":                {"node/admin/utils/a.go", imports(), "package name utils is too vague"},
		"package named common":              {"node/admin/shared/a.go", doc + "package common\n", "package name common is too vague"},
		"test package named helpers":        {"node/admin/shared/a_test.go", doc + "package helpers_test\n", "package name helpers is too vague"},
		"a long line":                       {"crypto/a.go", imports("fmt") + "\n//" + strings.Repeat("x", 139), "more than 140 characters"},
		"field in an if":                    {"crypto/a.go", function("if a.b = nil; ok {}"), "a.go:3: the header assigns to a.b"},
		"field in an else if":               {"crypto/a.go", function("if ok {} else if err, a.b = f(); ok {}"), "assigns to a.b"},
		"element in a switch":               {"crypto/a.go", function("switch m[k]++; {}"), "assigns to m[k]"},
		"pointer in a type switch":          {"crypto/a.go", function("switch *p += 1; v.(type) {}"), "assigns to *p"},
		"variables in a header":             {"crypto/a.go", function("if _, err = f(a.b); err != nil { a.b = nil }"), ""},
		"&& before ||":                      {"crypto/a.go", function("_ = a && b || c"), "put parentheses around a && b"},
		"&& after ||, in a test":            {"crypto/a_test.go", function("_ = a || b || c && d"), "put parentheses around c && d"},
		"operators in parentheses":          {"crypto/a.go", function("_ = (a && b) || (c && (d || e))"), ""},
		"request without a time":            {"crypto/a.go", function("_ = policy.Request{Agent: a}"), "use policy.NewRequest"},
		"upstream in a message":             {"node/admin/a.go", function(`f("there is no upstream %q")`), `say "server"`},
		"upstream as a field":               {"node/admin/a.go", function(`f("give upstream or labels")`), ""},
		"ignored by go":                     {"interop/node_modules/x/a.go", imports("sallyport/cmd/sallyport/cli"), ""},
	}
	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			found, err := violations(fstest.MapFS{test.file: {Data: []byte(test.source)}})
			if err != nil {
				t.Fatal(err)
			}
			if test.want == "" && len(found) != 0 {
				t.Errorf("found %q, want none", found)
			}
			if test.want != "" && (len(found) != 1 || !strings.Contains(found[0], test.want)) {
				t.Errorf("found %q, want one with %q", found, test.want)
			}
		})
	}
}

func TestLayoutCheckRejectsGoFilesThatDoNotParse(t *testing.T) {
	if _, err := violations(fstest.MapFS{"crypto/a.go": {Data: []byte("no Go")}}); err == nil {
		t.Error("a file that does not parse was accepted")
	}
}
