package cli

import (
	"cmp"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/node/audit"
	"github.com/sallyport-gateway/sallyport/node/credential/provider"
)

// generatedMark is the line that separates the introduction of a reference page from the part that is generated from the code.
const generatedMark = "<!-- The rest of this page is generated from the code by make docs. -->\n"

// The manual's reference pages are generated from the code, and must be up to date. With UPDATE_DOCS set, the test rewrites them.
func TestManualReference(t *testing.T) {
	auditComments := fieldComments(t, repository+"/api/auditrecord")
	for name, generated := range map[string]string{
		"reference/commands.md":  commandReference(),
		"reference/resources.md": resourceReference(t),
		"reference/teams.md":     teamReference(t),
		"reference/errors.md":    errorReference(t),
		"reference/providers.md": providerReference(),
		"reference/audit.md":     fieldHeader + fieldRows(t, auditComments, reflect.TypeFor[audit.Record](), "", map[reflect.Type]string{}),
	} {
		path := filepath.Join(repository, "docs", name)
		page, err := os.ReadFile(path)
		written, old, marked := strings.Cut(string(page), generatedMark)
		switch {
		case err != nil || !marked:
			t.Errorf("docs/%s lacks the line %q: %v", name, generatedMark, err)
		case old == generated:
		case os.Getenv("UPDATE_DOCS") == "":
			t.Errorf("docs/%s is out of date: run make docs", name)
		default:
			if err := os.WriteFile(path, []byte(written+generatedMark+generated), 0o644); err != nil {
				t.Error(err)
			}
		}
	}
}

func tableRow(cells ...string) string {
	row := "|"
	for _, cell := range cells {
		row += " " + strings.ReplaceAll(strings.Join(strings.Fields(cell), " "), "|", `\|`) + " |"
	}
	return row + "\n"
}

func commandReference() string {
	root, common := (&app{}).root(), &cobra.Command{}
	new(connection).flags(common)
	common.Flags().AddFlagSet(root.PersistentFlags())
	start, _, _ := root.Find([]string{"node", "start"})
	var index []string
	sections := "\n## Common flags\n" + flagTable(common, &cobra.Command{})
	for _, c := range commands(root) {
		name := strings.Join(commandPath(c), " ")
		if isGroup(c) || c.Hidden || name == "help" {
			continue
		}
		index = append(index, fmt.Sprintf("[%s](#%s)", name, strings.ReplaceAll(name, " ", "-")))
		sections += fmt.Sprintf("\n## %s\n\n```text\n%s\n\n%s\n\n%s\n```\n",
			name, c.UseLine(), wrapText(cmp.Or(c.Long, c.Short), maxHelpWidth), c.Example)
		if name == "node join" {
			sections += "\nIt takes the flags of [node start](#node-start), and:\n" + flagTable(c, start)
		} else {
			sections += flagTable(c, common)
		}
	}
	return "\n" + strings.Join(index, ",\n") + "\n" + sections
}

// flagTable returns a Markdown table of a command's flags. It omits the flags that the manual already lists for the command `described`.
func flagTable(c, described *cobra.Command) string {
	rows := ""
	c.LocalFlags().VisitAll(func(f *pflag.Flag) {
		if same := described.Flag(f.Name); f.Hidden || (same != nil && same.Usage == f.Usage) {
			return
		}
		value, usage := pflag.UnquoteUsage(f)
		name := strings.TrimSpace("--" + f.Name + " " + value)
		if f.Shorthand != "" {
			name = "-" + f.Shorthand + ", " + name
		}
		if !slices.Contains([]string{"", "0", "0s", "false", "[]"}, f.DefValue) {
			usage += " (default: `" + f.DefValue + "`)"
		}
		rows += tableRow("`"+name+"`", usage)
	})
	if rows == "" {
		return ""
	}
	return "\n| Flag | Meaning |\n|---|---|\n" + rows
}

const fieldHeader = "\n| Field | Type | Meaning |\n|---|---|---|\n"

// documentTypes returns the Go type of each kind of YAML document, such as Agent or Upstream.
func documentTypes(t *testing.T) map[manifest.Kind]reflect.Type {
	types := map[manifest.Kind]reflect.Type{manifest.KindPolicyTest: reflect.TypeFor[manifest.PolicyTest]()}
	for _, k := range manifest.Kinds() {
		resource, err := manifest.New(k)
		if err != nil {
			t.Fatal(err)
		}
		types[k] = reflect.TypeOf(resource).Elem()
	}
	return types
}

func resourceReference(t *testing.T) (text string) {
	comments := fieldComments(t, repository+"/api/manifest")
	types := documentTypes(t)
	for _, k := range slices.Sorted(maps.Keys(types)) {
		spec, _ := types[k].FieldByName("Spec")
		text += fmt.Sprintf("\n## %s\n%s%s", k, fieldHeader, fieldRows(t, comments, spec.Type, "", map[reflect.Type]string{}))
	}
	return text
}

// fieldRows returns a Markdown table row for each field of a struct, including nested fields. The map seen records where each struct type
// was first described, so that no type is described twice.
func fieldRows(t *testing.T, comments map[string]string, of reflect.Type, prefix string, seen map[reflect.Type]string) (rows string) {
	for field := range of.Fields() {
		name, _, _ := strings.Cut(field.Tag.Get("json"), ",")
		if name == "" || name == "-" {
			continue
		}
		comment := regexp.MustCompile(`(?s)^` + field.Name + ` (?:is |are )?(.)(.*)`).FindStringSubmatch(comments[of.Name()+"."+field.Name])
		if comment == nil {
			t.Errorf("%s.%s needs a comment that begins with its name", of, field.Name)
			continue
		}
		meaning := strings.ToUpper(comment[1]) + comment[2]
		if values := manifest.Enum(field.Type, field.Tag); values != nil {
			meaning += " Values: `" + strings.Join(values, "`, `") + "`."
		}
		if value := field.Tag.Get("default"); value != "" {
			meaning += " Default: `" + value + "`."
		}
		if most := cmp.Or(field.Tag.Get("maxItems"), field.Tag.Get("maxProperties")); most != "" {
			meaning += " At most " + most + " entries."
		}
		if most := field.Tag.Get("maximum"); most != "" {
			meaning += " Maximum value: " + most + "."
		}
		if most := field.Tag.Get("maxItemsEach"); most != "" {
			meaning += " Each list has at most " + most + " items."
		}
		typeName, step, inner := fieldType(field.Type)
		nested := ""
		if first, ok := seen[inner]; ok {
			meaning += " Fields as in `" + first + "`."
		} else if inner != nil {
			seen[inner] = prefix + name
			nested = fieldRows(t, comments, inner, prefix+name+step+".", seen)
		}
		rows += tableRow("`"+prefix+name+"`", typeName, meaning) + nested
	}
	return rows
}

// fieldType describes a Go type for the manual. For example, for a slice of structs it returns the name "list", the suffix "[]" for the
// field's path, and the struct's type.
func fieldType(of reflect.Type) (name, step string, inner reflect.Type) {
	if name, ok := map[string]string{
		"Secret": "secret", "Text": "text", "Duration": "duration", "Time": "time", "Digest": "hex", "RawMessage": "JSON",
		"Bound": "number", "Value": "JSON", "OnStale": "string or object", "Reuse": "string or object",
	}[of.Name()]; ok {
		return name, "", nil
	}
	switch of.Kind() {
	case reflect.Pointer:
		return fieldType(of.Elem())
	case reflect.Slice:
		_, step, inner = fieldType(of.Elem())
		return "list", "[]" + step, inner
	case reflect.Map:
		_, step, inner = fieldType(of.Elem())
		return "map", ".NAME" + step, inner
	case reflect.Struct:
		return "object", "", of
	case reflect.String, reflect.Bool:
		return of.Kind().String(), "", nil
	default:
		return "number", "", nil
	}
}

// fieldComments returns the doc comments of all struct fields in the package at dir. The keys have the form "Type.Field".
func fieldComments(t *testing.T, dir string) map[string]string {
	comments := map[string]string{}
	for _, spec := range declared[*ast.TypeSpec](t, dir) {
		if s, ok := spec.Type.(*ast.StructType); ok {
			for _, field := range s.Fields.List {
				for _, name := range field.Names {
					comments[spec.Name.Name+"."+name.Name] = field.Doc.Text()
				}
			}
		}
	}
	return comments
}

func declared[T ast.Spec](t *testing.T, dir string) (specs []T) {
	paths, _ := filepath.Glob(dir + "/*.go")
	for _, path := range slices.DeleteFunc(paths, func(p string) bool { return strings.HasSuffix(p, "_test.go") }) {
		file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.ParseComments|parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		for n := range ast.Preorder(file) {
			if spec, ok := n.(T); ok {
				specs = append(specs, spec)
			}
		}
	}
	return specs
}

func errorReference(t *testing.T) string {
	text := "\n| Code | Meaning |\n|---|---|\n"
	for _, spec := range declared[*ast.ValueSpec](t, repository+"/internal/mcp") {
		if name := spec.Names[0].Name; strings.HasPrefix(name, "Code") {
			if spec.Comment == nil {
				t.Errorf("mcp.%s needs a comment at the end of its line", name)
			}
			text += tableRow(types.ExprString(spec.Values[0]), spec.Comment.Text())
		}
	}
	return text
}

func providerReference() string {
	days := func(limit time.Duration) string {
		if limit == 0 {
			return ""
		}
		return fmt.Sprint(limit.Hours() / 24)
	}
	var rows []string
	for _, p := range provider.Shipped() {
		rows = append(rows, tableRow(p.Name, days(p.IdleLimit), days(p.AgeLimit), fmt.Sprintf("`%s`", p.Reuse), p.ReuseSetting))
	}
	slices.Sort(rows)
	return "\n| Provider | Idle days that a grant survives | Days from consent to expiry | Default `reuse` | " +
		"Setting at the provider that allows another value |\n|---|---|---|---|---|\n" + strings.Join(rows, "")
}
