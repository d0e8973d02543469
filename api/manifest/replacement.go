package manifest

import (
	"bytes"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
)

// Replacement is the write of a document over a stored resource. The zero value replaces nothing.
type Replacement struct {
	// Result is the resource after the write. Unlike Document, it has the defaults that the node fills in.
	Stored, Document, Result Resource
}

// RemovedSettings names what the document omits, and thereby removes or resets to its default. A field or an entry of a map appears as its
// path, such as secretPaths.crm. The items of a list appear as `"user:ann" from admins.owner`. The result is sorted.
func (r Replacement) RemovedSettings() []string {
	if r.Stored == nil {
		return nil
	}
	encode := func(version Resource) jsontext.Value {
		text, _ := json.Marshal(Declared(version)) // a resource that was decoded can be encoded
		return text
	}
	root := editableSchemas()[r.Stored.Head().Kind]
	removed := root.removedMembers("", false, encode(r.Stored), encode(r.Document), encode(r.Result))
	slices.Sort(removed)
	return removed
}

// removedMembers compares the versions of one object. isInItem says that the object is, or is part of, an item of a list.
func (s *schema) removedMembers(prefix string, isInItem bool, stored, document, result jsontext.Value) (removed []string) {
	given, after := mcp.ObjectOrEmpty(document), mcp.ObjectOrEmpty(result)
	for _, member := range mcp.ObjectOrEmpty(stored) {
		name, path := member.Name, strings.TrimPrefix(prefix+member.Name, "spec.")
		child, _ := s.child([]string{name})
		switch {
		case child == nil, bytes.Equal(member.Value, after.Get(name)):
		case textOf(given.Get(name)) == "" && path != "spec":
			removed = append(removed, path)
		case child.Items != nil:
			old, next := mcp.ArrayOrEmpty(member.Value), mcp.ArrayOrEmpty(after.Get(name))
			if !isInItem || len(next) < len(old) { // exchanging one of a rule's tools for another is an ordinary edit of that rule
				removed = append(removed, child.Items.removedItems(path, old, next)...)
			}
		case len(child.AnyOf) == 0: // another form of a value, such as a secret's valueFrom, removes nothing
			removed = append(removed, child.removedMembers(path+".", isInItem, member.Value, given.Get(name), after.Get(name))...)
		}
	}
	return removed
}

// removedItems compares the versions of a list whose items have the schema s. Items have no identity, so a new object counts as an edit of
// the missing one that it resembles most, and only the fields that it omits are named. A plain value is never taken for an edit of another:
// a document that lists only the new administrator removes the present one.
func (s *schema) removedItems(path string, stored, result []jsontext.Value) (removed []string) {
	missing := itemsOnlyIn(stored, result)
	for _, added := range itemsOnlyIn(result, stored) {
		if i, ok := added.findMostSimilar(missing); ok {
			prefix := fmt.Sprintf("%s.%d.", path, missing[i].index)
			removed = append(removed, s.removedMembers(prefix, true, missing[i].value, added.value, added.value)...)
			missing = slices.Delete(missing, i, i+1)
		}
	}
	if len(missing) == 0 {
		return removed
	}
	var texts []string
	for _, item := range missing {
		text := item.value.Clone()
		_ = text.Format() // the value is valid JSON; this only undoes needless escapes, as in "R\u0026D"
		texts = append(texts, string(text))
	}
	return append(removed, strings.Join(texts, ", ")+" from "+path)
}

// listItem is an item of a list in a document.
type listItem struct {
	index   int
	value   jsontext.Value
	members mcp.Object // empty for a plain value
}

// itemsOnlyIn returns the items of list that other lacks.
func itemsOnlyIn(list, other []jsontext.Value) (items []listItem) {
	inOther := map[string]bool{}
	for _, value := range other {
		inOther[string(value)] = true
	}
	for i, value := range list {
		if !inOther[string(value)] {
			items = append(items, listItem{i, value, mcp.ObjectOrEmpty(value)})
		}
	}
	return items
}

// findMostSimilar returns the position of the candidate that shares the most members with the item, if any shares one.
func (item listItem) findMostSimilar(candidates []listItem) (position int, ok bool) {
	if len(item.members) == 0 { // lists of plain values can be long
		return 0, false
	}
	most := 0
	for i, candidate := range candidates {
		shared := 0
		for _, member := range item.members {
			if bytes.Equal(member.Value, candidate.members.Get(member.Name)) {
				shared++
			}
		}
		if shared > most {
			position, most = i, shared
		}
	}
	return position, most > 0
}

// OverwrittenSecrets returns the paths of the stored secrets for which the document has a value. Only the node knows whether it differs.
func (r Replacement) OverwrittenSecrets() []string {
	if r.Stored == nil {
		return nil
	}
	kept, after := StoredSecrets(r.Document), StoredSecrets(r.Result)
	return slices.DeleteFunc(StoredSecrets(r.Stored), func(path string) bool {
		return slices.Contains(kept, path) || !slices.Contains(after, path)
	})
}
