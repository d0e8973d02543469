// Package sallyport_test enforces the layout of the repository: which packages may import which, that every package has a doc comment,
// and that no package has a catch-all name such as util.
package sallyport_test

import (
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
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

// base lists the lowest layer. Its packages may import only the small internal packages, such as format, pemfile and durable.
var base = []string{"internal/format", "internal/pemfile", "internal/durable", "transport", "crypto", "raftfsm"}

// mechanisms depend only on each other, and every package may import them.
var mechanisms = []string{
	"internal/buffer", "internal/compression", "internal/health", "internal/lru", "internal/oauthmeta", "internal/retry",
}

// leaves may be imported by every package under node and cmd.
var leaves = []string{"node/config", "internal/mcp", "internal/textfile", "internal/yamltext", "internal/timetext", "internal/masking"}

// parts must not import each other. Higher packages, such as node/gateway, node/api and node/server, combine them.
var parts = []string{
	"node/identity", "node/policy", "node/audit", "node/upstream", "node/authserver", "node/web/userpages", "node/telemetry",
}

// allowed maps each folder to the other folders that its packages may import. The longest matching folder applies. A package without
// a rule is a violation, so that adding a folder requires a deliberate entry here.
var allowed = func() map[string][]string {
	below := slices.Concat(leaves, base, []string{"cluster"})
	meeting := slices.Concat(parts, below, []string{"node/approval"})
	front := slices.Concat([]string{"node/server", "node/api"}, leaves,
		[]string{"cmd/sallyport/host", "crypto", "transport", "internal/pemfile", "internal/durable"})
	rules := map[string][]string{
		".":                  nil,
		"deploy":             nil,
		"internal/format":    nil,
		"internal/pemfile":   nil,
		"internal/durable":   nil,
		"transport":          {"internal/pemfile"},
		"crypto":             {"internal/format", "internal/durable"},
		"raftfsm":            {"internal/format"},
		"cluster":            base,
		"internal/mcp":       nil,
		"internal/masking":   nil,
		"internal/textfile":  nil,
		"internal/yamltext":  nil,
		"internal/timetext":  nil,
		"node/config":        {"internal/textfile", "internal/yamltext", "internal/timetext"},
		"node/keys/vault":    {"crypto", "transport", "internal/textfile"},
		"node/keys/kms":      {"crypto", "transport", "node/keys/vault"},
		"node/keys/nodekey":  {"crypto", "internal/format", "internal/durable", "node/keys/kms"},
		"node/gateway":       slices.Concat(meeting, []string{"node/access"}),
		"node/access":        {"raftfsm"},
		"node/approval":      slices.Concat(below, []string{"node/identity", "node/audit", "node/policy"}),
		"node/forward":       slices.Concat(below, []string{"node/api", "node/authserver", "node/web/userpages", "node/identity/scim"}),
		"node/api":           slices.Concat(meeting, []string{"node/keys/vault", "node/access"}),
		"node/server":        slices.Concat(meeting, []string{"node/gateway", "node/api", "node/keys/nodekey", "node/keys/vault"}),
		"cmd/sallyport/host": slices.Concat(leaves, []string{"crypto", "transport"}),
		"cmd/sallyport/demo": front,
		"cmd/sallyport/cli":  slices.Concat(front, []string{"cmd/sallyport/demo", "node/keys/kms", "node/keys/nodekey"}),
		"cmd/sallyport":      {"cmd/sallyport/cli"},
		"bench": {
			"transport", "crypto", "internal/mcp", "node/server", "node/api", "node/upstream", "node/audit", "node/policy", "cluster", "raftfsm",
			"internal",
		},
		// These serve tests and benchmarks: no rule lets the program import them.
		"internal/manual":    nil,
		"internal/testnode":  nil,
		"internal/acmetest":  nil,
		"internal/oauthtest": nil,
		"internal/vaulttest": nil,
		"internal/wiretest":  nil,
		"internal/statetest": {"internal/oauthtest", "cluster/keyrings", "crypto", "raftfsm"},
		"test/interop":       nil,
		"test/faults":        nil,
		"test/kubernetes":    nil,
	}
	for _, mechanism := range mechanisms {
		rules[mechanism] = nil
	}
	for _, part := range parts {
		rules[part] = below
	}
	rules["node/acme"] = below
	rules["node/clientassertion"] = base
	for _, client := range []string{"node/identity", "node/upstream"} {
		rules[client] = slices.Concat(rules[client], []string{"node/clientassertion"})
	}
	rules["node/assertion"] = slices.Concat([]string{"node/identity", "node/policy/toolset"}, below)
	rules["node/keys/signing"] = below
	for _, signer := range []string{"node/assertion", "node/authserver", "node/api"} {
		rules[signer] = slices.Concat(rules[signer], []string{"node/keys/signing"})
	}
	rules["node/gateway"] = append(rules["node/gateway"], "node/assertion")
	rules["node/server"] = append(rules["node/server"], "node/assertion")
	rules["node/server"] = append(rules["node/server"], "node/acme", "node/access", "node/forward")
	rules["node/dailycap"] = slices.Concat([]string{"node/identity", "node/assertion"}, below)
	for _, user := range []string{"node/gateway", "node/api", "node/server"} {
		rules[user] = slices.Concat(rules[user], []string{"node/dailycap"})
	}
	// The user pages are the front end of these parts.
	rules["node/web/userpages"] = slices.Concat([]string{"node/upstream", "node/authserver", "node/audit", "node/policy/toolset"}, below)
	rules["node/web/userpages"] = append(rules["node/web/userpages"], "node/identity/admins", "node/approval")
	// The operators' console reaches the state through the admin API only.
	rules["node/web/adminconsole"] = slices.Concat([]string{"node/api", "crypto"}, leaves)
	rules["node/server"] = append(rules["node/server"], "node/web/adminconsole")
	return rules
}()

// vagueNames are package names that do not describe their contents.
var vagueNames = []string{"util", "utils", "common", "helper", "helpers", "misc"}

func TestLayout(t *testing.T) {
	found, err := violations(os.DirFS("."))
	if err != nil {
		t.Fatal(err)
	}
	for _, v := range found {
		t.Error(v)
	}
}

// violations reads every Go file under root, whatever its build tags.
func violations(root fs.FS) ([]string, error) {
	var found []string
	documented := map[string]bool{}
	err := fs.WalkDir(root, ".", func(name string, entry fs.DirEntry, err error) error {
		switch {
		case errors.Is(err, fs.ErrNotExist):
			return nil // a concurrent build removed a temporary file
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
		file, err := parser.ParseFile(token.NewFileSet(), name, source, parser.ParseComments|parser.SkipObjectResolution)
		if err != nil {
			return err
		}
		found = slices.Concat(found, fileViolations(name, file), longLines(name, string(source)))
		if isTest := strings.HasSuffix(name, "_test.go"); !isTest || path.Dir(name) == "." {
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

// mayImport reports whether a package of folder may import the package imported.
// Tests may import anything, except in the base layer: a test there that needed a higher package would show that the layer is not
// self-contained.
func mayImport(folder, imported string, isTest bool) bool {
	list := allowed[folder]
	if isTest {
		if !slices.Contains(base, folder) {
			return true
		}
		list = append([]string{"internal/wiretest"}, base...)
	}
	return slices.ContainsFunc(slices.Concat([]string{folder}, mechanisms, list), func(f string) bool { return within(imported, f) })
}

// folderOf finds the longest folder that contains dir and has a rule.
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
		return literal // unreachable: the parser accepted the literal
	}
	return s
}

func TestLayoutFindsViolations(t *testing.T) {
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
	tests := map[string]struct {
		file, source string
		want         string // a part of the one violation; empty for none
	}{
		"outside modules are free":          {"crypto/a.go", imports("crypto/tls", "github.com/tink-crypto/tink-go/v2/aead"), ""},
		"module with a longer name":         {"crypto/a.go", imports("sallyport-extras/internal/mcp"), ""},
		"crypto imports transport":          {"crypto/a.go", imports("sallyport/transport"), "crypto may not import transport"},
		"crypto imports its own folder":     {"crypto/a.go", imports("sallyport/crypto/kms"), ""},
		"crypto subfolder is crypto":        {"crypto/kms/a.go", imports("sallyport/raftfsm"), "crypto may not import raftfsm"},
		"prefix is not a folder":            {"crypto/a.go", imports("sallyport/cryptography"), "crypto may not import cryptography"},
		"transport test imports crypto":     {"transport/a_test.go", imports("sallyport/crypto"), ""},
		"transport test imports the server": {"transport/a_test.go", imports("sallyport/node/server"), "transport may not import node/server"},
		"raftfsm imports cluster":           {"raftfsm/a.go", imports("sallyport/cluster"), "raftfsm may not import cluster"},
		"cluster imports the base layer":    {"cluster/a.go", imports("sallyport/raftfsm", "sallyport/transport", "sallyport/crypto"), ""},
		"cluster imports a leaf of node":    {"cluster/a.go", imports("sallyport/node/config"), "cluster may not import node/config"},
		"leaf imports crypto":               {"internal/mcp/a.go", imports("sallyport/crypto"), "internal/mcp may not import crypto"},
		"leaf imports leaf":                 {"node/config/a.go", imports("sallyport/internal/mcp"), "node/config may not import internal/mcp"},
		"policy imports identity":           {"node/policy/a.go", imports("sallyport/node/identity"), "node/policy may not import node/identity"},
		"policy test imports identity":      {"node/policy/a_test.go", imports("sallyport/node/identity"), ""},
		"policy imports leaf and cluster":   {"node/policy/a.go", imports("sallyport/internal/mcp", "sallyport/cluster"), ""},
		"gateway imports policy":            {"node/gateway/a.go", imports("sallyport/node/policy"), ""},
		"gateway imports server":            {"node/gateway/a.go", imports("sallyport/node/server"), "node/gateway may not import node/server"},
		"api subfolder imports audit":       {"node/api/v1/a.go", imports("sallyport/node/audit", "sallyport/node/api"), ""},
		"api imports gateway":               {"node/api/a.go", imports("sallyport/node/gateway"), "node/api may not import node/gateway"},
		"server imports all under it": {
			"node/server/a.go", imports("sallyport/node/gateway", "sallyport/node/api/v1", "sallyport/cluster"), "",
		},
		"server imports cli": {
			"node/server/a.go", imports("sallyport/cmd/sallyport/cli"), "node/server may not import cmd/sallyport/cli",
		},
		"server imports demo": {
			"node/server/a.go", imports("sallyport/cmd/sallyport/demo"), "node/server may not import cmd/sallyport/demo",
		},
		"demo imports server and its own": {
			"cmd/sallyport/demo/a.go", imports("sallyport/node/server", "sallyport/cmd/sallyport/demo/idp"), "",
		},
		"demo imports gateway": {
			"cmd/sallyport/demo/a.go", imports("sallyport/node/gateway"), "cmd/sallyport/demo may not import node/gateway",
		},
		"cli imports demo": {
			"cmd/sallyport/cli/a.go", imports("sallyport/cmd/sallyport/demo", "sallyport/node/api/client"), "",
		},
		"cli imports raftfsm": {
			"cmd/sallyport/cli/a.go", imports("sallyport/raftfsm"), "cmd/sallyport/cli may not import raftfsm",
		},
		"main imports cli": {"cmd/sallyport/main.go", imports("sallyport/cmd/sallyport/cli"), ""},
		"main imports server": {
			"cmd/sallyport/main.go", imports("sallyport/node/server"), "cmd/sallyport may not import node/server",
		},
		"cli imports a test helper": {
			"cmd/sallyport/cli/a.go", imports("sallyport/internal/testnode"), "may not import internal/testnode",
		},
		"bench imports gateway":           {"bench/a.go", imports("sallyport/node/gateway"), "bench may not import node/gateway"},
		"folder without a rule":           {"node/webhooks/a.go", imports(), "no import rule for this folder"},
		"test in a folder without a rule": {"extras/a_test.go", imports(), "no import rule for this folder"},
		"no doc comment":                  {"crypto/a.go", "package crypto\n", "crypto: the package has no doc comment"},
		"build constraint is no doc":      {"crypto/a.go", "//go:build linux\n\npackage crypto\n", "crypto: the package has no doc comment"},
		"doc in a test does not count":    {"crypto/a_test.go", imports(), ""},
		"init":                            {"crypto/a.go", doc + "package p\nfunc init() {}\n", "has a func init"},
		"method named init":               {"crypto/a.go", doc + "package p\ntype t int\nfunc (t) init() {}\n", ""},
		"folder named utils":              {"node/api/utils/a.go", imports(), "package name utils is too vague"},
		"package named common":            {"node/api/shared/a.go", doc + "package common\n", "package name common is too vague"},
		"test package named helpers":      {"node/api/shared/a_test.go", doc + "package helpers_test\n", "package name helpers is too vague"},
		"a long line":                     {"crypto/a.go", imports("fmt") + "\n//" + strings.Repeat("x", 139), "more than 140 characters"},
		"ignored by go":                   {"interop/node_modules/x/a.go", imports("sallyport/cmd/sallyport/cli"), ""},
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

func TestLayoutRejectsFilesThatDoNotParse(t *testing.T) {
	if _, err := violations(fstest.MapFS{"crypto/a.go": {Data: []byte("no Go")}}); err == nil {
		t.Error("a file that does not parse was accepted")
	}
}
