package adminconsole

import (
	"maps"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/api/client"
	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/internal/mcp"
)

// fieldsWithoutForm gives the reason that the console has no form for a field, or for the fields below it.
var fieldsWithoutForm = map[string]string{
	"Policy cedar":                  "Cedar is a language, and the YAML editor shows its errors at their lines",
	"Policy allow.*.everyone":       "validation refuses it: only deny rules have it",
	"Policy allow.*.after":          "validation refuses it: only deny rules have it",
	"Policy allow.*.unless":         "validation refuses it: only deny rules have it",
	"Policy allow.*.unlessClaims.*": "validation refuses it: only deny rules have it",
	"Policy deny.*.claims.*":        "validation refuses it: only allow rules have it",
	"Policy deny.*.arguments":       "validation refuses it: only allow rules have it",
	"Policy deny.*.hostedDomain":    "validation refuses it: only allow rules have it",
}

// fieldsWithOwnForm gives the route of a form that sets a field, or the fields below it, without a section.
var fieldsWithOwnForm = map[string]string{
	"Agent roles":          "POST agents/roles",
	"Cluster eventWebhook": "POST settings/webhook",
}

// leavesOf returns the paths of the values that a schema describes. A * stands for any item of a list or key of a map.
func leavesOf(path string, schema jsontext.Value) (paths []string) {
	properties := mcp.ObjectOrEmpty(valueAt(schema, "properties"))
	for _, p := range properties {
		paths = append(paths, leavesOf(path+"."+p.Name, p.Value)...)
	}
	switch entries := valueAt(schema, "additionalProperties"); {
	case len(properties) > 0:
		return paths
	case entries.Kind() == '{':
		return leavesOf(path+".*", entries)
	case valueAt(schema, "items.properties") != nil:
		return leavesOf(path+".*", valueAt(schema, "items"))
	}
	return []string{path}
}

func fieldsOf(t *testing.T, k manifest.Kind) (paths []string) {
	for _, branch := range mcp.ArrayOrEmpty(valueAt(jsontext.Value(manifest.JSONSchema), "allOf")) {
		if fields := valueAt(branch, "then.properties"); unquote(valueAt(fields, "kind.const")) == string(k) {
			for _, path := range leavesOf("spec", valueAt(fields, "spec")) {
				paths = append(paths, strings.TrimPrefix(path, "spec."))
			}
			return append(paths, "metadata.description", "metadata.labels.*")
		}
	}
	t.Fatalf("the schema lacks the kind %s", k)
	return nil
}

func pathsOf(prefix string, captions []caption) (paths []string) {
	for _, c := range captions {
		path := strings.TrimSuffix(prefix+c.path, ".")
		if len(c.columns) == 0 {
			paths = append(paths, path)
		}
		paths = append(paths, pathsOf(path+".*.", c.columns)...)
	}
	return paths
}

func TestEveryFieldHasAForm(t *testing.T) {
	listed := slices.AppendSeq(slices.Collect(maps.Keys(fieldsWithoutForm)), maps.Keys(fieldsWithOwnForm))
	for _, k := range manifest.Kinds() {
		inSections := pathsOf("", captionsOf(k))
		for _, path := range fieldsOf(t, k) {
			name := string(k) + " " + path
			isListed := slices.ContainsFunc(listed, func(outer string) bool { return isWithin(name, outer) })
			switch hasSection := slices.Contains(inSections, path); {
			case !hasSection && !isListed:
				t.Errorf("the field %s has no form: add it to a formSection, or to fieldsWithoutForm with a reason", name)
			case hasSection && isListed:
				t.Errorf("the field %s is in a section, and must not be listed as an exception", name)
			}
		}
	}
	for name, key := range fieldsWithOwnForm {
		if _, ok := routes()[key]; !ok {
			t.Errorf("the form for %s has the unknown route %s", name, key)
		}
	}
}

func TestEverySectionHasAFormInTheConsolesOwnWords(t *testing.T) {
	jargon := regexp.MustCompile(`(?i)upstream[^=]|spec\.|sallyport [a-z]|IDP#SUB`)
	ids := map[string]bool{}
	var check func(id string, controls []*control)
	check = func(id string, controls []*control) {
		for _, c := range controls {
			if found := jargon.FindString(c.label + " " + string(c.Hint)); found != "" || c.label == "" {
				t.Errorf("section %s labels %s %q, with the hint %q: want a label, and no %q", id, c.Path, c.label, c.Hint, found)
			}
			for _, o := range c.options {
				if o.Value != "" && len(c.Choices) > 0 && !slices.Contains(c.Choices, o.Value) {
					t.Errorf("section %s offers %q for %s, which has only %q", id, o.Value, c.Path, c.Choices)
				}
			}
			for _, e := range c.Entries {
				check(id, e.Controls)
			}
		}
	}
	for _, s := range formSections() {
		if ids[s.id] || pagesOf(s.kind).noun == "" {
			t.Errorf("the id of section %s is taken, or its kind %s has no pages", s.id, s.kind)
		}
		ids[s.id] = true
		controls, err := (&request{}).newControlBuilder(client.NewDraft(s.kind, "x").Resource).buildAll(s.captions)
		if err != nil {
			t.Errorf("section %s: %v", s.id, err)
		}
		check(s.id, controls)
	}
}
