package repo

import (
	"fmt"
	"go/ast"
	"io/fs"
	"os"
	"os/exec"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// nodeFolders lists the folders of node from top to bottom. Each may import only those after it.
var nodeFolders = []string{
	"server", "forward", "web", "admin", "gateway", "credential", "policy", "audit", "identity", "telemetry", "keys", "config",
}

// orders has lists of packages of which each may import only those before it.
var orders = [][]string{
	{"api/auditrecord", "api/policytext", "api/manifest", "api/wire", "api/client", "api/mcpclient", "api/spreadsheet"},
	{
		"node/admin/internal/route", "node/admin/internal/lookup", "node/admin/internal/resources", "node/admin/internal/credentials",
		"node/admin/internal/operations", "node/admin/internal/tokens", "node/admin/internal/oversight", "node/admin",
	},
}

// base lists the packages of the lowest layer. They may import only small internal packages, such as internal/format.
var base = []string{"internal/format", "internal/pemfile", "internal/durable", "transport", "crypto", "raftfsm"}

// mechanisms lists the general-purpose packages that every package may import. They may import only each other.
var mechanisms = []string{
	"internal/buffer", "internal/compression", "internal/health", "internal/jwks", "internal/loopback", "internal/lru",
	"internal/oauthmeta", "internal/retry", "internal/task", "internal/turn",
}

// leaves lists the low-level packages that every package under api, node and cmd may import.
var leaves = []string{
	"internal/headername", "internal/keyformat", "internal/masking", "internal/mcp", "internal/memlimit", "internal/openapi",
	"internal/restapi", "internal/textfile", "internal/textscan", "internal/timetext", "internal/workloadclaim", "internal/yamltext",
}

// belowCommands lists the folders that the command line and the demo may import, in order to start nodes and call them.
var belowCommands = with(leaves,
	"api", "node/server", "node/admin", "node/config", "cmd/sallyport/host", "crypto", "transport", "internal/pemfile", "internal/durable")

// allowed maps each folder to the other folders that its packages may import. The longest matching folder applies. A package without
// a rule is a violation, so that adding a folder requires a deliberate entry here or in nodeFolders.
var allowed = withNodeFolders(map[string][]string{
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
	"internal/timetext":      nil,
	"internal/turn":          nil,
	"internal/workloadclaim": nil,
	"internal/yamltext":      nil,

	"transport": {"internal/pemfile"},
	"crypto":    {"internal/format", "internal/durable", "internal/textfile"},
	"raftfsm":   {"internal/format"},
	"cluster":   base,
	"api":       slices.Concat(leaves, base),

	"internal/keyformat": {"internal/textscan", "crypto"},
	"internal/load":      {"internal/mcp", "crypto", "transport"},
	"internal/openapi":   {"internal/mcp", "internal/textfile"},
	"internal/restapi":   {"internal/openapi", "internal/headername", "internal/masking", "raftfsm"},

	// These rules are narrower than the order of nodeFolders.
	"node/config":               {"internal/textfile", "internal/yamltext", "internal/timetext"},
	"node/keys/vault":           {"crypto", "raftfsm", "transport", "internal/textfile"},
	"node/keys/kms":             {"crypto", "raftfsm", "transport", "node/keys/vault"},
	"node/keys/nodekey":         {"crypto", "internal/format", "internal/durable", "internal/textfile", "node/keys/kms"},
	"node/keys/clientassertion": base,
	"node/identity/person":      {"internal/workloadclaim"},
	"node/identity/access":      {"raftfsm"},
	"node/web/frame":            nil,
	"node/web/once":             {"raftfsm"},
	// The console must read and change the state only through the admin API.
	"node/web/adminconsole": with(leaves,
		"api", "node/admin/backups", "node/admin/references", "node/admin/tokenref", "node/web/frame", "node/web/once", "crypto"),

	"cmd/sallyport/bridge": with(leaves, "crypto", "transport"),
	"cmd/sallyport/host":   with(leaves, "crypto", "transport", "internal/durable"),
	"cmd/sallyport/demo":   with(belowCommands, "internal/freeport"),
	"cmd/sallyport/cli": with(belowCommands,
		"cmd/sallyport/bridge", "cmd/sallyport/demo", "internal/format", "internal/load", "node/keys/kms", "node/keys/nodekey"),
	"cmd/sallyport": {"cmd/sallyport/cli"},

	// The remaining folders are for tests and benchmarks. No rule lets product code import them.
	"bench": {"api", "node", "cluster", "raftfsm", "transport", "crypto", "internal"},
	"test":  nil,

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
})

// with returns a new list that has the folders in group, followed by the additional ones.
func with(group []string, more ...string) []string {
	return slices.Concat(group, more)
}

// withNodeFolders adds the rules that follow from the order of nodeFolders. The path of a call, from gateway downwards, uses only the two
// smallest packages of api.
func withNodeFolders(rules map[string][]string) map[string][]string {
	below := with(slices.Concat(leaves, base), "cluster", "api/auditrecord", "api/policytext")
	for _, name := range slices.Backward(nodeFolders) {
		if name == "admin" {
			below = with(below, "api")
		}
		folder := "node/" + name
		if _, isNarrower := rules[folder]; !isNarrower {
			rules[folder] = below
		}
		below = with(below, folder)
	}
	return rules
}

func forbiddenImports(name string, file *ast.File) (found []string) {
	dir := path.Dir(name)
	isTest := strings.HasSuffix(name, "_test.go")
	folder, ok := folderOf(dir)
	if !ok {
		return []string{dir + ": no import rule for this folder: add it to the table in imports_test.go"}
	}
	for _, spec := range file.Imports {
		imported, inModule := strings.CutPrefix(strings.Trim(spec.Path.Value, `"`), module+"/")
		if !inModule {
			continue
		}
		if !mayImport(folder, imported, isTest) {
			found = append(found, fmt.Sprintf("%s: %s may not import %s", name, folder, imported))
		}
		for _, order := range orders {
			if own := slices.Index(order, dir); own >= 0 && !isTest && slices.Index(order, imported) > own {
				found = append(found, fmt.Sprintf("%s: %s may not import %s, which comes later in orders", name, dir, imported))
			}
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
		list = with(base, "internal/testing/turntest", "internal/testing/wiretest")
	}
	return slices.ContainsFunc(slices.Concat([]string{folder}, mechanisms, list), func(f string) bool { return within(imported, f) })
}

// folderOf returns the folder whose import rule applies to dir: dir itself, or its nearest parent with an entry in the map allowed.
func folderOf(dir string) (string, bool) {
	for folder := dir; folder != "."; folder = path.Dir(folder) {
		if _, ok := allowed[folder]; ok {
			return folder, true
		}
	}
	return "", false
}

// A check that chooses its files by folder would pass unnoticed once that folder has moved.
func TestLayoutRulesNameOnlyWhatExists(t *testing.T) {
	names := slices.Concat(slices.Concat(orders...), mechanisms, contained, raftsOwn, productFolders, translators)
	for folder, list := range allowed {
		names = append(names, with(list, folder)...)
	}
	slices.Sort(names)
	for _, name := range slices.Compact(names) {
		pattern := path.Clean(name)
		if strings.HasSuffix(name, "_") {
			pattern += "*"
		}
		if matches, _ := fs.Glob(os.DirFS(root), pattern); len(matches) == 0 {
			t.Errorf("a rule names %s, which does not exist", name)
		}
	}
}

// The other rules see only direct imports. A program that imports the client gets all that those import in turn.
func TestLayoutKeepsTheServerOutOfEverythingThatAPIImports(t *testing.T) {
	forbidden := regexp.MustCompile(`^` + module + `/(node|cluster|cmd)\b|hashicorp/|bbolt|boltdb|cedar-policy/|/aws/`)
	list := exec.CommandContext(t.Context(), "go", "list", "-deps", "-f", `{{.ImportPath}} {{join .Imports " "}}`, "./api/...")
	list.Dir = root
	list.Stderr = t.Output()
	out, err := list.Output()
	if err != nil || !strings.Contains(string(out), module+"/api/client ") {
		t.Fatalf("go list did not list the client: %v", err)
	}
	for line := range strings.Lines(string(out)) {
		packages := strings.Fields(line)
		importer := packages[0]
		for _, imported := range packages[1:] {
			if forbidden.MatchString(imported) && !forbidden.MatchString(importer) {
				t.Errorf("api depends on %s, which %s imports", imported, importer)
			}
		}
	}
}
