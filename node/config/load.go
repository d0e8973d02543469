package config

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	jsonv2 "github.com/go-json-experiment/json"
	"github.com/spf13/pflag"

	"github.com/sallyport-gateway/sallyport/internal/textfile"
	"github.com/sallyport-gateway/sallyport/internal/yamltext"
)

const (
	fileFlag  = "config"
	envPrefix = "SALLYPORT_"

	// maxFileBytes limits the configuration file, in case --config names the wrong file.
	maxFileBytes = 1 << 20
)

// Settings holds the flags of a Node. The environment and a file can set the same values.
type Settings struct {
	// DefaultDataDir applies if no flag, variable or file names a data directory.
	DefaultDataDir string

	node  Node
	file  string
	flags *pflag.FlagSet
}

// Load returns the validated configuration. Flags take precedence over the environment, which takes precedence over the file named by
// --config or SALLYPORT_CONFIG. The flags must already be parsed.
func (s *Settings) Load(environ []string) (Node, error) {
	variables := fromEnvironment(environ)
	s.file = cmp.Or(s.file, variables[fileFlag])
	if s.file != "" {
		if err := s.readFile(); err != nil {
			return Node{}, err
		}
	}
	var problem error
	s.flags.VisitAll(func(f *pflag.Flag) {
		if value := variables[f.Name]; value != "" && !f.Changed {
			if err := set(f, value); err != nil {
				problem = errors.Join(problem, fmt.Errorf("environment: %s: %w", variable(f.Name), err))
			}
		}
	})
	if problem != nil {
		return Node{}, problem
	}
	s.node.DataDir = cmp.Or(s.node.DataDir, s.DefaultDataDir)
	return s.node, s.node.Validate()
}

// set assigns a value from the environment or the file, without marking the flag as changed.
func set(f *pflag.Flag, value string) error {
	err := f.Value.Set(value)
	if err != nil && f.Value.Type() == "bool" {
		return errors.New("takes true or false")
	}
	return err
}

func variable(setting string) string {
	return envPrefix + strings.ToUpper(strings.ReplaceAll(setting, "-", "_"))
}

// fromEnvironment returns the SALLYPORT_ variables, keyed by flag name.
func fromEnvironment(environ []string) map[string]string {
	values := map[string]string{}
	for _, each := range environ {
		name, value, _ := strings.Cut(each, "=")
		if setting, ours := strings.CutPrefix(name, envPrefix); ours {
			values[strings.ToLower(strings.ReplaceAll(setting, "_", "-"))] = value
		}
	}
	return values
}

func (s *Settings) readFile() error {
	content, err := textfile.ReadFile(s.file, maxFileBytes)
	if err != nil {
		return fmt.Errorf("read the configuration: %w", err)
	}
	documents, err := yamltext.Parse(content)
	switch {
	case err != nil:
		return fmt.Errorf("%s:%w", s.file, err)
	case len(documents) == 0:
		return nil
	case len(documents) > 1:
		return fmt.Errorf("%s: has more than one YAML document: a node has one configuration", s.file)
	}
	at := func(pointer string) string { return s.file + ":" + documents[0].Place(pointer).String() }
	var values map[string]*string
	var wrong *jsonv2.SemanticError
	if err := documents[0].Decode(&values); errors.As(err, &wrong) && wrong.JSONPointer != "" {
		return fmt.Errorf("%s: %s: takes one value", at(string(wrong.JSONPointer)), wrong.JSONPointer.LastToken())
	} else if err != nil {
		return fmt.Errorf("%s: must be a map of settings, such as region: eu", at(""))
	}
	for _, name := range slices.Sorted(maps.Keys(values)) {
		f, value := s.flags.Lookup(name), values[name]
		switch {
		case f == nil:
			return fmt.Errorf("%s: unknown setting %q: the settings are %s", at("/"+name), name, strings.Join(s.names(), ", "))
		case value == nil || f.Changed:
			continue
		}
		if err := set(f, *value); err != nil {
			return fmt.Errorf("%s: %s: %w", at("/"+name), name, err)
		}
	}
	return nil
}

func (s *Settings) names() (list []string) {
	s.flags.VisitAll(func(f *pflag.Flag) { list = append(list, f.Name) })
	return list
}
