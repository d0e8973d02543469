package cli

import (
	"fmt"
	"slices"
	"strings"

	"github.com/sallyport-gateway/sallyport/api/client"
	"github.com/sallyport-gateway/sallyport/api/manifest"
)

// refuseReversal catches a += or -= that would do the opposite of what it says, because the empty list means "all".
func (e *fieldEdit) refuseReversal(draft *client.Draft) error {
	if draft.Stored == nil {
		return nil
	}
	for _, a := range e.assignments {
		switch {
		case a.Operator == manifest.Add && a.Field.SelectsAllIn(draft.Stored):
			return fmt.Errorf("%s applies to all %s already, because that list is empty: to narrow it, write %[2]s=VALUE",
				e.ResourceName, a.Field.Path)
		case a.Operator == manifest.Remove && a.Field.SelectsAllIn(draft.Resource):
			return fmt.Errorf("%s would apply to all %s, because that list would be empty: if you mean that, write --unset %[2]s",
				e.ResourceName, a.Field.Path)
		}
	}
	return nil
}

// droppedItems returns a phrase that continues "the change" for each list that loses items to an =, which may be a mistyped +=.
func (e *fieldEdit) droppedItems(draft *client.Draft) (phrases []string) {
	if draft.Stored == nil {
		return nil
	}
	for _, a := range e.assignments {
		if !a.Field.IsList || a.Operator != manifest.Replace || len(a.Values) == 0 {
			continue
		}
		kept := a.Field.ValuesIn(draft.Resource)
		dropped := slices.DeleteFunc(a.Field.ValuesIn(draft.Stored), func(item string) bool { return slices.Contains(kept, item) })
		if len(dropped) > 0 {
			phrases = append(phrases, fmt.Sprintf("removes %s from %s (to add to the list, write %[2]s+=VALUE)",
				strings.Join(dropped, ", "), a.Field.Path))
		}
	}
	return phrases
}
