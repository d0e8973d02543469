package host

import (
	"errors"
	"fmt"
	"path/filepath"
	"reflect"
	"strings"

	jsonv2 "github.com/go-json-experiment/json"
	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/internal/textfile"
	"github.com/sallyport-gateway/sallyport/internal/yamltext"
)

// Load reads and checks a host's file. The paths of the host's own files in it are relative to its directory.
func Load(path string) (Config, error) {
	text, err := textfile.ReadFile(path, maxFile)
	if err != nil {
		return Config{}, err
	}
	c, err := Parse(path, text)
	if err != nil {
		return Config{}, err
	}
	c.Path = path
	for _, file := range []*string{&c.TLSCert, &c.TLSKey, &c.GatewayCA, &c.DataDir, &c.NPMRC} {
		if *file != "" && !filepath.IsAbs(*file) && !isPEM(*file) {
			*file = filepath.Join(filepath.Dir(path), *file)
		}
	}
	return c, nil
}

func isPEM(text string) bool { return strings.Contains(text, "-----BEGIN") }

// IsFile reports whether a text is meant as a host's file, and not as resources.
func IsFile(text []byte) bool {
	if len(text) > maxFile || !strings.Contains(string(text), "servers") {
		return false
	}
	var head map[string]jsontext.Value
	documents, err := yamltext.Parse(text)
	if err != nil || len(documents) != 1 || documents[0].Decode(&head) != nil {
		return false
	}
	return head["kind"] == nil && head["servers"] != nil && (head["url"] != nil || head["gateway"] != nil)
}

// Parse decodes and checks the text of a host's file. The error has one line for each problem, which begins with file:line:column.
func Parse(file string, text []byte) (c Config, err error) {
	documents, err := yamltext.Parse(text)
	if err != nil {
		return c, fmt.Errorf("%s:%w", file, err)
	}
	if len(documents) != 1 {
		return c, errors.New(file + ": the file must have one YAML document, with url, gateway and servers")
	}
	var problems []error
	for _, p := range c.decode(documents[0]) {
		problems = append(problems, fmt.Errorf("%s:%s: %w", file, documents[0].Place(string(p.field)), p))
	}
	return c, errors.Join(problems...)
}

func (c *Config) decode(document *yamltext.Document) []problem {
	if err := document.Decode(c, jsonv2.RejectUnknownMembers(true)); err != nil {
		field, message := yamltext.Explain(err, func(t reflect.Type, k jsontext.Kind) bool {
			return (t == reflect.TypeFor[Duration]() || t == reflect.TypeFor[*Duration]()) && k != '{' && k != '['
		})
		return []problem{{jsontext.Pointer(field), message}}
	}
	for name, s := range c.Servers {
		if len(s.Command) > 0 {
			s.Command, s.Args = append(s.Command, s.Args...), nil
			c.Servers[name] = s
		}
	}
	return c.problems()
}

// problem is a mistake in one field of the host's file.
type problem struct {
	field   jsontext.Pointer
	message string
}

func (p problem) Error() string {
	if p.field == "" {
		return "the file " + p.message
	}
	return strings.NewReplacer("/", ".", "~1", "/", "~0", "~").Replace(string(p.field[1:])) + ": " + p.message
}

func joinProblems(problems []problem) error {
	var all []error
	for _, p := range problems {
		all = append(all, p)
	}
	return errors.Join(all...)
}

// Command is a program with its arguments. A file may also give it as clients do: the program as a string, and the rest in args.
type Command []string

// UnmarshalJSONFrom implements jsonv2.UnmarshalerFrom.
func (c *Command) UnmarshalJSONFrom(in *jsontext.Decoder) error {
	if in.PeekKind() != '"' {
		return jsonv2.UnmarshalDecode(in, (*[]string)(c))
	}
	*c = Command{""}
	return jsonv2.UnmarshalDecode(in, &(*c)[0])
}
