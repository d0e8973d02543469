package adminconsole

import (
	"cmp"
	"slices"
	"strings"
	"unicode"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/internal/mcp"
)

// This file turns controls into assignments and sentences. A control that was not changed yields no assignment, and an entry keeps the
// stored JSON of its unchanged fields. So a form cannot alter what it does not show, such as a stored secret.

func (c *control) isChanged() bool {
	switch s := c.Secret; c.Widget {
	case widgetEntries:
		return slices.ContainsFunc(c.Entries, (*entry).IsChanged)
	case widgetSecret:
		return s.entered != "" || s.IsRemoved || (s.Vault != nil && *s.Vault != s.storedVault)
	}
	return len(difference(c.storedValues, c.Values))+len(difference(c.Values, c.storedValues)) > 0
}

// IsChanged reports whether anything was entered in the entry.
func (e *entry) IsChanged() bool {
	return e.IsRemoved || e.Key != e.storedKey || slices.ContainsFunc(e.Controls, (*control).isChanged)
}

func (c *control) hasNewSecret() bool {
	return c.Secret.entered != "" || slices.ContainsFunc(c.Entries, func(e *entry) bool {
		return e.isKept() && slices.ContainsFunc(e.Controls, (*control).hasNewSecret)
	})
}

// assignments returns the changes of a field of the resource r. An emptied field is removed.
func (c *control) assignments(r manifest.Resource) (changes []manifest.Assignment) {
	if !c.isChanged() {
		return nil
	}
	values := c.editedTexts()
	// The preview shows the assignments as a command, and `sallyport set` refuses += and -= where an empty list means "all".
	if !c.IsList || c.Widget == widgetEntries || len(values) == 0 || c.SelectsAllIn(r) {
		return []manifest.Assignment{{Field: c.Field, Operator: manifest.Replace, Values: values, HasSecrets: c.hasNewSecret()}}
	}
	if removed := difference(c.storedValues, values); len(removed) > 0 {
		changes = append(changes, manifest.Assignment{Field: c.Field, Operator: manifest.Remove, Values: removed})
	}
	if added := difference(values, c.storedValues); len(added) > 0 {
		changes = append(changes, manifest.Assignment{Field: c.Field, Operator: manifest.Add, Values: added})
	}
	return changes
}

// editedTexts returns the new value as the values of an assignment.
func (c *control) editedTexts() (texts []string) {
	edited := c.editedJSON()
	if edited == nil {
		return nil
	}
	items := []jsontext.Value{edited}
	if c.IsList {
		items = mcp.ArrayOrEmpty(edited)
	}
	for _, item := range items {
		texts = append(texts, cmp.Or(unquote(item), string(item)))
	}
	return texts
}

// editedJSON returns the new value, or nil if the field is to be absent. Decoding the resource reports a value of the wrong type.
func (c *control) editedJSON() jsontext.Value {
	switch {
	case !c.isChanged():
		return c.storedJSON
	case c.Widget == widgetEntries:
		return c.editedEntries()
	case c.Widget == widgetSecret:
		return c.Secret.editedJSON()
	case len(c.Values) == 0, c.Widget == widgetCheckbox && c.Has(cmp.Or(c.Default, "false")):
		return nil
	case c.IsList:
		return mcp.Texts(c.Values)
	case c.Type == manifest.TypeObject:
		return jsontext.Value("{}")
	}
	text := c.Values[0]
	switch literal := jsontext.Value(text); {
	case c.Type == manifest.TypeBoolean, c.Type == manifest.TypeInteger && literal.IsValid() && literal.Kind() == '0':
		return literal
	case c.durationIn != "" && unicode.IsDigit(rune(text[0])):
		return withValueAt(nil, c.durationIn, mcp.Quote(text))
	}
	return mcp.Quote(text)
}

func (s secretInput) editedJSON() jsontext.Value {
	switch {
	case s.entered != "":
		return mcp.Quote(s.entered)
	case s.IsRemoved, *s.Vault == manifest.VaultRef{}:
		return nil
	}
	place := mcp.Object{}.Set("path", mcp.Quote(s.Vault.Path)).Set("key", mcp.Quote(s.Vault.Key))
	return withValueAt(nil, "valueFrom.vault", place.JSON())
}

func (c *control) editedEntries() jsontext.Value {
	var items []jsontext.Value
	var members mcp.Object
	for _, e := range c.Entries {
		if e.isKept() {
			value := e.editedJSON()
			items = append(items, value)
			members = append(members, mcp.Member{Name: e.Key, Value: value})
		}
	}
	switch {
	case len(items) == 0:
		return nil
	case c.IsList:
		return mcp.Array(items)
	}
	return members.JSON()
}

func (e *entry) editedJSON() jsontext.Value {
	v := e.storedJSON
	for _, c := range e.Controls {
		if c.isChanged() {
			v = withValueAt(v, c.path, c.editedJSON())
		}
	}
	switch first := e.Controls[0]; {
	case v != nil:
		return v
	case first.path != "":
		return jsontext.Value("{}")
	case first.IsList:
		return jsontext.Value("[]")
	}
	return mcp.Quote("")
}

// difference returns each value of a that b lacks, once.
func difference(a, b []string) (rest []string) {
	seen := map[string]bool{}
	for _, value := range b {
		seen[value] = true
	}
	for _, value := range a {
		if !seen[value] {
			rest = append(rest, value)
		}
		seen[value] = true
	}
	return rest
}

// describeChange returns the preview's sentences about the new value, and about what a list loses.
func (c *control) describeChange() string {
	switch {
	case c.Widget == widgetEntries:
		return c.describeChangedEntries()
	case c.Secret.entered != "" && c.Secret.IsStored:
		return c.label + ": a new value. A rollback would ask for the old one."
	}
	text := c.label + ": " + cmp.Or(c.describeValue(), "no longer set") + "."
	if removed := difference(c.storedValues, c.Values); c.IsList && len(removed) > 0 {
		text += " This removes " + c.nameValues(removed) + "."
	}
	return text
}

func (c *control) describeChangedEntries() string {
	var sentences []string
	for _, e := range c.Entries {
		switch subject := "the " + c.noun + " “" + e.Summary() + "”."; {
		case e.IsEmpty(), !e.IsChanged(), e.IsNew() && e.IsRemoved:
		case e.IsRemoved:
			sentences = append(sentences, "This removes "+subject)
		case e.IsNew():
			sentences = append(sentences, "This adds "+subject)
		default:
			changes := []string{"This changes " + subject}
			for _, column := range e.Controls {
				if column.isChanged() {
					changes = append(changes, column.describeChange())
				}
			}
			sentences = append(sentences, strings.Join(changes, " "))
		}
	}
	return strings.Join(sentences, "\n")
}

// describeValue returns the words for the control's value, or "" if it has none.
func (c *control) describeValue() string {
	s := c.Secret
	switch {
	case c.Widget == widgetEntries:
		var summaries []string
		for _, e := range c.Entries {
			if e.isKept() {
				summaries = append(summaries, e.Summary())
			}
		}
		return series("and", firstFew(summaries, named)...).text()
	case c.Widget == widgetCheckbox && c.Has("true"):
		return "yes"
	case c.Widget == widgetCheckbox:
		return "no"
	case c.Widget == widgetSecret && c.editedJSON() == nil:
		return ""
	case c.Widget == widgetSecret && s.entered == "" && s.Vault != nil && s.Vault.Path != "":
		return "from " + s.Vault.Path + " in Vault"
	case c.Widget == widgetSecret, c.isMultiline && len(c.Values) > 0:
		return "set"
	}
	return c.nameValues(c.Values)
}

func (c *control) nameValues(values []string) string {
	words := slices.Clone(values)
	for i, value := range values {
		for _, o := range slices.Concat(c.Options, c.Picker.Known) {
			if o.Value == value {
				words[i] = o.Label
			}
		}
	}
	return strings.TrimSuffix(strings.Join(words, ", "), ".")
}

// describeSettings returns a line for each control whose value is not the default.
func describeSettings(controls []*control) (lines []string) {
	for _, c := range controls {
		isDefault := c.Widget != widgetEntries && c.Widget != widgetSecret && slices.Equal(c.Values, c.withDefault(nil))
		switch value := c.describeValue(); {
		case c.Widget == widgetFile && c.IsStored():
			lines = append(lines, "From a stored "+c.label)
		case isDefault, value == "":
		case c.path == "", len(controls) == 1 && c.Widget == widgetEntries:
			lines = append(lines, value)
		case c.Widget == widgetCheckbox && c.Has("true"):
			lines = append(lines, c.label)
		default:
			lines = append(lines, c.label+": "+value)
		}
	}
	return lines
}

// Summary describes the entry in one line.
func (e *entry) Summary() string {
	settings := strings.Join(describeSettings(e.Controls), "; ")
	switch {
	case e.Key == "" || settings == "":
		return truncate(e.Key+settings, 300)
	case e.Controls[0].path == "":
		return truncate(e.Key+" = "+settings, 300)
	}
	return truncate(e.Key+" ("+settings+")", 300)
}
