// Package sallyport_test enforces the layout of the repository: which packages may import which, that every package has a doc comment,
// that no package has a catch-all name such as util, that no if or switch hides an assignment to a field, and that a panic in a server
// stops only one task instead of the process.
package sallyport_test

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
	"strconv"
	"strings"
	"testing"
	"testing/fstest"
	"unicode/utf8"
)

const module = "github.com/sallyport-gateway/sallyport"

// base lists the packages of the lowest layer. They may import only small internal packages, such as internal/format.
var base = []string{"internal/format", "internal/pemfile", "internal/durable", "transport", "crypto", "raftfsm"}

// mechanisms lists the general-purpose packages that every package may import. They may import only each other.
var mechanisms = []string{
	"internal/buffer", "internal/compression", "internal/health", "internal/jwks", "internal/loopback", "internal/lru",
	"internal/oauthmeta", "internal/retry", "internal/task", "internal/turn",
}

// leaves lists the low-level packages that every package under node and cmd may import.
var leaves = []string{
	"node/config", "node/identity/person", "internal/mcp", "internal/textfile", "internal/yamltext", "internal/timetext", "internal/masking",
	"internal/memlimit", "internal/headername", "internal/openapi", "internal/restapi", "internal/keyformat", "internal/textscan",
	"internal/workloadclaim", "api/auditrecord", "api/policytext",
}

// parts lists a node's main components, which by default must not import each other. Higher packages, such as node/gateway, node/admin and
// node/server, combine them.
var parts = []string{
	"node/identity", "node/policy", "node/audit", "node/credential", "node/identity/authserver", "node/web/userpages", "node/telemetry",
}

// belowParts lists the folders that each of a node's main components, such as node/policy or node/audit, may import.
var belowParts = slices.Concat(leaves, base, []string{"cluster"})

// partsAndBelow lists what higher packages such as node/gateway may import: a node's main components, and all the layers below them.
var partsAndBelow = slices.Concat(parts, belowParts)

// belowCommands lists the folders that the command line and the demo may import, in order to start nodes and call them.
var belowCommands = with(leaves,
	"node/server", "node/admin", "cmd/sallyport/host", "crypto", "transport", "internal/pemfile", "internal/durable")

// apiParts orders the packages of the admin API. Each may import only those before it.
var apiParts = []string{
	"api/wire", "api/client", "node/admin/internal/route", "node/admin/internal/lookup", "node/admin/internal/resources",
	"node/admin/internal/credentials", "node/admin/internal/operations", "node/admin/internal/tokens", "node/admin/internal/oversight",
	"node/admin",
}

// allowed maps each folder to the other folders that its packages may import. The longest matching folder applies. A package without
// a rule is a violation, so that adding a folder requires a deliberate entry here.
var allowed = map[string][]string{
	".":      nil,
	"deploy": nil,

	"internal/buffer":        nil,
	"internal/compression":   nil,
	"internal/durable":       nil,
	"internal/format":        nil,
	"internal/freeport":      nil,
	"internal/headername":    nil,
	"internal/health":        nil,
	"internal/jwks":          nil,
	"internal/loopback":      nil,
	"internal/lru":           nil,
	"internal/masking":       nil,
	"internal/mcp":           nil,
	"internal/memlimit":      nil,
	"internal/oauthmeta":     nil,
	"internal/pemfile":       nil,
	"internal/retry":         nil,
	"internal/task":          nil,
	"internal/textfile":      nil,
	"internal/textscan":      nil,
	"internal/workloadclaim": nil,
	"internal/timetext":      nil,
	"internal/turn":          nil,
	"internal/yamltext":      nil,

	"transport": {"internal/pemfile"},
	"crypto":    {"internal/format", "internal/durable", "internal/textfile"},
	"raftfsm":   {"internal/format"},
	"cluster":   base,

	"internal/openapi":   {"internal/mcp", "internal/textfile"},
	"internal/restapi":   {"internal/openapi", "internal/headername", "internal/masking", "raftfsm"},
	"internal/keyformat": {"internal/textscan", "crypto"},
	"internal/load":      {"internal/mcp", "crypto", "transport"},

	"node/config":               {"internal/textfile", "internal/yamltext", "internal/timetext"},
	"node/keys/vault":           {"crypto", "raftfsm", "transport", "internal/textfile"},
	"node/keys/kms":             {"crypto", "raftfsm", "transport", "node/keys/vault"},
	"node/keys/nodekey":         {"crypto", "internal/format", "internal/durable", "internal/textfile", "node/keys/kms"},
	"node/keys/signing":         belowParts,
	"node/identity/person":      {"internal/workloadclaim"},
	"node/identity/access":      {"raftfsm"},
	"node/server/acme":          belowParts,
	"node/telemetry/chat":       belowParts,
	"node/keys/clientassertion": base,
	"node/credential/regional":  belowParts,
	"node/web/frame":            nil,
	"node/web/once":             {"raftfsm"},

	"node/audit":               belowParts,
	"node/identity/authserver": with(belowParts, "node/keys/signing"),
	"node/identity":            with(belowParts, "node/keys/clientassertion"),
	"node/policy":              belowParts,
	"node/telemetry":           belowParts,
	"node/credential":          with(belowParts, "node/identity/access", "node/keys/clientassertion", "node/credential/regional"),

	"node/policy/approval":      with(belowParts, "node/identity", "node/audit", "node/policy", "node/telemetry/chat"),
	"node/credential/assertion": with(belowParts, "node/identity", "node/policy/toolset", "node/keys/signing"),
	"node/credential/presented": with(belowParts, "node/identity", "node/credential/assertion", "node/credential", "node/policy/toolset"),
	"node/policy/callmark":      with(belowParts, "node/identity/access", "node/identity", "node/policy"),
	"node/policy/dailycap":      with(belowParts, "node/identity"),
	// The web pages for users may import these other components, because they are the user interface to them.
	"node/web/userpages": with(belowParts,
		"node/credential", "node/identity/authserver", "node/audit", "node/policy/toolset", "node/identity", "node/policy/approval",
		"node/web/frame",
		"node/web/once"),

	"node/gateway": with(partsAndBelow,
		"node/identity/access", "node/policy/approval", "node/credential/assertion", "node/policy/callmark", "node/policy/dailycap",
		"node/credential/presented"),
	"node/admin": with(partsAndBelow,
		"node/identity/access", "node/policy/approval", "node/telemetry/chat", "node/policy/dailycap", "node/keys/signing",
		"node/keys/vault", "node/credential/regional"),
	"node/forward": with(belowParts, "node/admin", "node/identity/authserver", "node/web/userpages", "node/identity/scim"),
	// The admin console may not import cluster or raftfsm, because it must read and change the state only through the admin API.
	"node/web/adminconsole": with(leaves, "node/admin", "node/web/frame", "node/web/once", "crypto"),
	"node/server": with(partsAndBelow,
		"node/identity/access", "node/server/acme", "node/admin", "node/policy/approval", "node/credential/assertion", "node/policy/callmark",
		"node/telemetry/chat", "node/policy/dailycap",
		"node/forward", "node/gateway",
		"node/keys/nodekey", "node/keys/vault", "node/credential/presented", "node/credential/regional", "node/web/adminconsole",
		"node/web/once"),

	"cmd/sallyport/host": with(leaves, "crypto", "transport", "internal/durable"),
	"cmd/sallyport/demo": with(belowCommands, "internal/freeport"),
	"cmd/sallyport/cli":  with(belowCommands, "cmd/sallyport/demo", "internal/format", "internal/load", "node/keys/kms", "node/keys/nodekey"),
	"cmd/sallyport":      {"cmd/sallyport/cli"},

	// The remaining folders are for tests and benchmarks. No rule lets product code import them.
	"bench": {
		"transport", "crypto", "internal/mcp", "node/server", "node/admin", "node/credential", "node/audit", "node/policy", "cluster", "raftfsm",
		"internal",
	},
	"internal/testing/acmetest":    nil,
	"internal/testing/browsertest": nil,
	"internal/testing/manual":      nil,
	"internal/testing/memnet":      nil,
	"internal/testing/oauthtest":   nil,
	"internal/testing/seedtest":    nil,
	"internal/testing/statetest":   {"internal/testing/oauthtest", "internal/testing/storetest", "cluster/keyrings", "crypto", "raftfsm"},
	"internal/testing/storetest":   {"raftfsm"},
	"internal/testing/testnode":    {"internal/freeport"},
	"internal/testing/testreport":  nil,
	"internal/testing/turntest":    nil,
	"internal/testing/vaulttest":   nil,
	"internal/testing/wiretest":    nil,
	"test/faults":                  nil,
	"test/interop":                 nil,
	"test/kubernetes":              nil,
	"test/process":                 nil,
	"test/reports":                 nil,
	"test/marks":                   nil,
	"test/people":                  nil,
}

// with returns a new list that has the folders in group, followed by the additional ones.
func with(group []string, more ...string) []string {
	return slices.Concat(group, more)
}

// vagueNames are package names that do not describe their contents.
var vagueNames = []string{"util", "utils", "common", "helper", "helpers", "misc"}

func TestRepositoryFollowsTheLayoutAndImportRules(t *testing.T) {
	found, err := violations(os.DirFS("."))
	if err != nil {
		t.Fatal(err)
	}
	for _, v := range found {
		t.Error(v)
	}
}

// violations checks every Go file under root, whatever its build tags, and returns a message for each violation of the layout rules.
func violations(root fs.FS) ([]string, error) {
	var found []string
	documented := map[string]bool{}
	err := fs.WalkDir(root, ".", func(name string, entry fs.DirEntry, err error) error {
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
		source, err := fs.ReadFile(root, name)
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
		if isTest := strings.HasSuffix(name, "_test.go"); !isTest || path.Dir(name) == "." {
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
	var found []string
	dir := path.Dir(name)
	isTest := strings.HasSuffix(name, "_test.go")
	folder, ok := folderOf(dir)
	if !ok {
		found = append(found, fmt.Sprintf("%s: no import rule for this folder: add it to the table in layout_test.go", dir))
	}
	for _, spec := range file.Imports {
		imported, inModule := strings.CutPrefix(unquote(spec.Path.Value)+"/", module+"/")
		imported = strings.TrimSuffix(imported, "/")
		if ok && inModule && !mayImport(folder, imported, isTest) {
			found = append(found, fmt.Sprintf("%s: %s may not import %s", name, folder, imported))
		}
		if own := slices.Index(apiParts, dir); own >= 0 && inModule && !isTest && slices.Index(apiParts, imported) > own {
			found = append(found, fmt.Sprintf("%s: %s may not import %s, which comes later in apiParts", name, dir, imported))
		}
	}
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

// mayImport reports whether the layout rules let a package in the given folder import another package. Tests may import anything, except
// the tests of the lowest layer, which must stay self-contained.
func mayImport(folder, imported string, isTest bool) bool {
	list := allowed[folder]
	if isTest {
		if !slices.Contains(base, folder) {
			return true
		}
		list = append([]string{"internal/testing/turntest", "internal/testing/wiretest"}, base...)
	}
	return slices.ContainsFunc(slices.Concat([]string{folder}, mechanisms, list), func(f string) bool { return within(imported, f) })
}

// folderOf returns the folder whose import rule applies to dir: dir itself, or its nearest parent with an entry in the map allowed.
func folderOf(dir string) (string, bool) {
	for folder := dir; ; folder = path.Dir(folder) {
		if _, ok := allowed[folder]; ok && (folder != "." || dir == ".") {
			return folder, true
		}
		if folder == "." {
			return "", false
		}
	}
}

func within(dir, folder string) bool {
	return dir == folder || strings.HasPrefix(dir, folder+"/")
}

func unquote(literal string) string {
	s, err := strconv.Unquote(literal)
	if err != nil {
		return literal // This cannot happen, because the Go parser has already accepted the string literal.
	}
	return s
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
		"a later part of the API":           {"api/wire/a.go", imports("sallyport/node/api/internal/route"), "comes later in apiParts"},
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
