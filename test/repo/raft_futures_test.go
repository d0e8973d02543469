package repo

import (
	"go/ast"
	"go/build"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

const raftPackage = "github.com/hashicorp/raft"

// hashicorp/raft never completes the futures that are still queued when it shuts down. Code that waited for one directly could block the
// node's shutdown forever, so it must pass the future to raftInstance.await.
func TestRaftFuturesAreWaitedForOnlyWithAwait(t *testing.T) {
	cluster, err := build.ImportDir(filepath.Join(root, "cluster"), 0)
	if err != nil {
		t.Fatal(err)
	}
	positions := token.NewFileSet()
	var files []*ast.File
	for _, name := range cluster.GoFiles {
		file, err := parser.ParseFile(positions, filepath.Join(cluster.Dir, name), nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		files = append(files, file)
	}
	// For speed, the type checker loads only the Raft library. The resulting errors about other imports are ignored.
	checker := types.Config{Importer: raftImporter(t, positions), Error: func(error) {}}
	info := &types.Info{Selections: map[*ast.SelectorExpr]*types.Selection{}}
	_, _ = checker.Check("cluster", positions, files, info)

	var waiting []string
	for _, file := range files {
		for _, declaration := range file.Decls {
			if function, ok := declaration.(*ast.FuncDecl); ok && waitsForFuture(function, info) {
				waiting = append(waiting, filepath.Base(positions.Position(file.Pos()).Filename)+": "+function.Name.Name)
			}
		}
	}
	slices.Sort(waiting)
	if want := []string{"raft_instance.go: await", "raft_instance.go: stop"}; !slices.Equal(waiting, want) {
		t.Errorf("the functions %q call Error on a Raft future, want only %q: pass the future to raftInstance.await", waiting, want)
	}
}

// waitsForFuture reports whether a function uses the blocking method Error of a Raft future. A ConfigurationFuture does not count, because
// it is already complete when Raft returns it.
func waitsForFuture(function *ast.FuncDecl, info *types.Info) bool {
	for node := range ast.Preorder(function) {
		selector, _ := node.(*ast.SelectorExpr)
		selection := info.Selections[selector]
		if selection == nil || selection.Recv().String() == raftPackage+".ConfigurationFuture" {
			continue
		}
		if method, ok := selection.Obj().(*types.Func); ok && method.FullName() == "("+raftPackage+".Future).Error" {
			return true
		}
	}
	return false
}

// raftImporter imports Raft and its dependencies from the build cache.
func raftImporter(t *testing.T, positions *token.FileSet) types.Importer {
	t.Helper()
	list := exec.CommandContext(t.Context(), "go", "list", "-deps", "-export", "-f", "{{.ImportPath}} {{.Export}}", raftPackage)
	list.Stderr = t.Output()
	out, err := list.Output()
	if err != nil {
		t.Fatalf("list the compiled packages of Raft: %v", err)
	}
	compiled := map[string]string{}
	for line := range strings.Lines(string(out)) {
		path, file, _ := strings.Cut(strings.TrimSpace(line), " ")
		compiled[path] = file
	}
	return importer.ForCompiler(positions, "gc", func(path string) (io.ReadCloser, error) { return os.Open(compiled[path]) })
}
