//go:build platforms

package repo

import (
	"bytes"
	"encoding/json"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// A build for another platform compiles over a thousand packages, and so does go vet. Checking only the types takes seconds, and finds all
// errors except those of the linker.
func TestProgramTypeChecksOnEveryPlatform(t *testing.T) {
	platforms := strings.Fields(os.Getenv("PLATFORMS"))
	if len(platforms) == 0 {
		t.Fatal("PLATFORMS names no platform: run make check-platforms")
	}
	for _, platform := range platforms {
		t.Run(platform, func(t *testing.T) {
			t.Parallel()
			packages := []string{"./..."}
			if strings.HasPrefix(platform, "windows/") { // only what make test-windows runs, because the benchmarks and other tests need Unix
				packages = []string{"-test", "./cmd/sallyport", "./internal/durable"}
			}
			for _, err := range findTypeErrors(t, platform, root, packages...) {
				t.Error(err)
			}
		})
	}
}

func TestTypeCheckFindsAnErrorOnlyOnItsPlatform(t *testing.T) {
	dir := t.TempDir()
	for name, text := range map[string]string{
		"go.mod":       "module sample\ngo 1.26\n",
		"a.go":         "package sample\n",
		"a_windows.go": "package sample\nimport \"syscall\"\nfunc f() { syscall.Kill(1, 0) }\n",
		"a_darwin.go":  "package sample\nfunc f() int { return \"text\" }\n",
	} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for platform, want := range map[string]int{"linux/amd64": 0, "windows/amd64": 1, "darwin/arm64": 1} {
		if got := findTypeErrors(t, platform, dir, "."); len(got) != want {
			t.Errorf("%s has the errors %v, want %d", platform, got, want)
		}
	}
}

// listedPackage is a package as `go list -json` prints it.
type listedPackage struct {
	ImportPath, Dir string
	GoFiles         []string
	ImportMap       map[string]string // the real paths of the packages that the standard library vendors
	Module          struct{ Main bool }
}

// findTypeErrors checks the packages that go list finds in dir with some arguments. Of other modules, it checks only the declarations.
func findTypeErrors(t *testing.T, platform, dir string, args ...string) (found []error) {
	system, arch, _ := strings.Cut(platform, "/")
	list := exec.CommandContext(t.Context(), "go", "list", "-deps", "-json=ImportPath,Dir,GoFiles,ImportMap,Module")
	list.Args = append(list.Args, args...)
	list.Dir = dir
	list.Env = append(list.Environ(), "GOOS="+system, "GOARCH="+arch, "CGO_ENABLED=0")
	list.Stderr = t.Output()
	out, err := list.Output()
	if err != nil {
		t.Fatalf("list the packages for %s: %v", platform, err)
	}
	positions := token.NewFileSet()
	checked := map[string]*types.Package{"unsafe": types.Unsafe}
	for packages := json.NewDecoder(bytes.NewReader(out)); packages.More(); { // each package follows its dependencies
		var p listedPackage
		if err := packages.Decode(&p); err != nil {
			t.Fatal(err)
		}
		isGeneratedMain := strings.HasSuffix(p.ImportPath, ".test")
		if isGeneratedMain || p.ImportPath == "unsafe" {
			continue
		}
		config := types.Config{
			Importer:         checkedImports{checked, p.ImportMap},
			Sizes:            types.SizesFor("gc", arch),
			IgnoreFuncBodies: !p.Module.Main,
			Error:            func(err error) { found = append(found, err) },
		}
		checked[p.ImportPath], _ = config.Check(p.ImportPath, positions, p.parse(t, positions), nil) // config.Error has got the error
	}
	return found
}

func (p listedPackage) parse(t *testing.T, positions *token.FileSet) (files []*ast.File) {
	for _, name := range p.GoFiles {
		file, err := parser.ParseFile(positions, filepath.Join(p.Dir, name), nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		files = append(files, file)
	}
	return files
}

// checkedImports resolves one package's imports among the packages that have been checked.
type checkedImports struct {
	checked   map[string]*types.Package
	realPaths map[string]string
}

func (c checkedImports) Import(path string) (*types.Package, error) {
	if realPath, ok := c.realPaths[path]; ok {
		path = realPath
	}
	if p := c.checked[path]; p != nil {
		return p, nil
	}
	return nil, fmt.Errorf("go list has not listed %s before its importer", path)
}
