package adminconsole

import (
	"cmp"
	"net/url"
	"slices"
	"strings"

	"github.com/sallyport-gateway/sallyport/node/api/manifest"
)

// sectionInput is the control for one field of a resource. Its form parameter is the field's path.
type sectionInput struct {
	manifest.Field
	Label, Hint string
	Values      []string
	// People has the names of the users that the values stand for.
	People map[string]string
}

// Has reports whether a choice is selected.
func (in *sectionInput) Has(choice string) bool {
	return slices.Contains(in.Values, choice) || (len(in.Values) == 0 && choice == in.Default)
}

// LabelOf returns the words for a choice.
func (*sectionInput) LabelOf(choice string) string { return cmp.Or(choiceLabels()[choice], choice) }

// entered returns the values in a submitted form, without surrounding space. A stored value that has such space keeps it, because the name
// of a group would otherwise match nobody.
func (in *sectionInput) entered(form url.Values) (values []string) {
	for line := range strings.Lines(strings.Join(form[in.Path], "\n")) {
		exact, trimmed := strings.TrimRight(line, "\r\n"), strings.TrimSpace(line)
		if slices.Contains(in.Values, exact) {
			values = append(values, exact)
		} else if trimmed != "" {
			values = append(values, trimmed)
		}
	}
	return values
}

// changesTo returns the assignments that turn the values in stored into the entered ones. An emptied field is removed.
func (in *sectionInput) changesTo(entered []string, stored manifest.Resource) (changes []manifest.Assignment) {
	// The preview shows the assignments as a command, and `sallyport set` refuses += and -= where an empty list means "all".
	if !in.IsList || len(entered) == 0 || in.SelectsAllIn(stored) {
		if slices.Equal(in.Values, entered) {
			return nil
		}
		return []manifest.Assignment{{Field: in.Field, Operator: manifest.Replace, Values: entered}}
	}
	if removed := difference(in.Values, entered); len(removed) > 0 {
		changes = append(changes, manifest.Assignment{Field: in.Field, Operator: manifest.Remove, Values: removed})
	}
	if added := difference(entered, in.Values); len(added) > 0 {
		changes = append(changes, manifest.Assignment{Field: in.Field, Operator: manifest.Add, Values: added})
	}
	return changes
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

// describe returns the preview's sentences about the new values, and about the items that a list loses.
func (in *sectionInput) describe(entered []string) string {
	text := in.Label + ": " + in.phrase(entered) + "."
	if removed := difference(in.Values, entered); in.IsList && len(removed) > 0 {
		text += " This removes " + in.phrase(removed) + "."
	}
	return text
}

// phrase returns the words for values of the field.
func (in *sectionInput) phrase(values []string) string {
	words := slices.Clone(values)
	switch {
	case in.Type == manifest.TypeBoolean && slices.Contains(values, "true"):
		words = []string{"yes"}
	case in.Type == manifest.TypeBoolean:
		words = []string{"no"}
	case len(values) == 0:
		words = []string{"no longer set"}
	case len(in.Choices) > 0:
		for i, choice := range values {
			words[i] = in.LabelOf(choice)
		}
	}
	return strings.TrimSuffix(strings.Join(words, ", "), ".")
}
