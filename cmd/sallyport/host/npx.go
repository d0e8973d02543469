package host

import (
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	jsonv2 "github.com/go-json-experiment/json"
	"github.com/go-json-experiment/json/jsontext"
)

// npxCommand is a command that downloads packages and runs a program of theirs.
type npxCommand struct {
	packages []string
	options  []string // for npm, such as --registry=URL
	program  string   // "" for the default program of the only package
	args     []string
}

var exactVersion = regexp.MustCompile(`.@\d+\.\d+\.\d+([-+][\w.+-]+)?$`)

// parseNPX returns nil for other commands, for options that it does not know, and if npx may find the program without a download.
func parseNPX(s Server) *npxCommand {
	if filepath.Base(s.Command[0]) != "npx" {
		return nil
	}
	c := &npxCommand{}
	rest := s.Command[1:]
	hasYes := false
	for len(rest) > 1 && strings.HasPrefix(rest[0], "-") {
		name, value, hasValue := strings.Cut(rest[0], "=")
		if rest = rest[1:]; !hasValue && slices.Contains([]string{"-p", "--package", "--registry"}, name) {
			value = rest[0]
			hasValue = true
			rest = rest[1:]
		}
		switch {
		case name == "-y" || name == "--yes":
			hasYes = true
		case name == "-p" || name == "--package":
			c.packages = append(c.packages, value)
		case hasValue && name != "--call" && strings.HasPrefix(name, "--"):
			c.options = append(c.options, name+"="+value)
		case slices.Contains([]string{"--ignore-scripts", "--prefer-online", "--prefer-offline", "--legacy-peer-deps"}, name):
			c.options = append(c.options, name)
		case !slices.Contains([]string{"--", "-q", "--quiet", "--silent"}, name):
			return nil
		}
	}
	if len(rest) == 0 || rest[0] == "" || strings.HasPrefix(rest[0], "-") {
		return nil
	}
	c.args = rest[1:]
	if len(c.packages) > 0 {
		c.program = rest[0]
	} else {
		c.packages = rest[:1]
	}
	isLocal := func(spec string) bool { return strings.IndexAny(spec, "./~{") == 0 || strings.HasPrefix(spec, "file:") }
	if _, err := exec.LookPath(rest[0]); (!hasYes && (err == nil || s.Dir != "")) || slices.ContainsFunc(c.packages, isLocal) {
		return nil
	}
	return c
}

func (c *npxCommand) isPinned() bool {
	return !slices.ContainsFunc(c.packages, func(spec string) bool { return !exactVersion.MatchString(spec) })
}

// findProgram returns the program that npx would run, of the packages that are installed in dir.
func (c *npxCommand) findProgram(dir string) (string, error) {
	root, err := os.OpenRoot(dir) // the packages have written these files
	if err != nil {
		return "", err
	}
	defer root.Close()
	name := c.program
	if name == "" {
		if name, err = defaultProgram(root); err != nil {
			return "", err
		}
	}
	program := filepath.Join("node_modules", ".bin", name)
	if _, err := root.Stat(program); err != nil {
		return "", fmt.Errorf("the package has no program %q: name one, as in npx -y --package PACKAGE PROGRAM", name)
	}
	return filepath.Join(dir, program), nil
}

// defaultProgram returns the name of a package's only program, or else the package's name without its scope.
func defaultProgram(root *os.Root) (string, error) {
	var manifest struct {
		Dependencies map[string]jsontext.Value `json:"dependencies"`
		Bin          jsontext.Value            `json:"bin"`
	}
	read := func(file string) error {
		text, err := root.ReadFile(file)
		if err != nil {
			return err
		}
		return jsonv2.Unmarshal(text, &manifest, jsontext.AllowDuplicateNames(true), jsontext.AllowInvalidUTF8(true))
	}
	if err := read("package.json"); err != nil {
		return "", err
	}
	name := strings.Join(slices.Collect(maps.Keys(manifest.Dependencies)), "") // npm has recorded the one package
	if err := read(filepath.Join("node_modules", name, "package.json")); err != nil {
		return "", err
	}
	var programs map[string]string
	if jsonv2.Unmarshal(manifest.Bin, &programs) == nil && len(slices.Compact(slices.Sorted(maps.Values(programs)))) == 1 {
		name = slices.Min(slices.Collect(maps.Keys(programs)))
	}
	return path.Base(name), nil
}
