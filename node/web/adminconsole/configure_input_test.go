package adminconsole

import (
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/node/api/manifest"
)

func TestPreviewOfAFormEditNamesTheRemovedListItems(t *testing.T) {
	list, choices := manifest.Field{IsList: true}, manifest.Field{IsList: true, Choices: []string{"email", "phone"}}
	for _, c := range []struct {
		field                 manifest.Field
		stored, entered, want string
	}{
		{manifest.Field{}, "1", "2", "Field: 2."},
		{list, "a", "a email", "Field: a, email."},
		{list, "a b", "b", "Field: b. This removes a."},
		{list, "a b", "", "Field: no longer set. This removes a, b."},
		{choices, "email phone", "email", "Field: Email addresses. This removes Phone numbers."},
	} {
		in := sectionInput{Field: c.field, Label: "Field", Values: strings.Fields(c.stored)}
		if got := in.describe(strings.Fields(c.entered)); got != c.want {
			t.Errorf("%q after %q is described as %q, want %q", c.entered, c.stored, got, c.want)
		}
	}
}
