package adminconsole

import (
	"bytes"
	"slices"
	"strings"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
)

// merger joins two edits of one JSON document, as version control does with text. An absent value is nil.
type merger struct {
	// conflicts has the dotted paths at which the edits contradict each other. The result has our value there.
	conflicts []string
}

// merge returns theirs with the changes that lead from base to ours.
func (m *merger) merge(path string, base, ours, theirs jsontext.Value) jsontext.Value {
	areAll := func(kind jsontext.Kind) bool {
		return !slices.ContainsFunc([]jsontext.Value{base, ours, theirs}, func(v jsontext.Value) bool { return v != nil && v.Kind() != kind })
	}
	// The mere presence of an object can be a setting, and an absent list can mean "all". So a removal does not combine with an edit.
	isInBoth := ours != nil && theirs != nil
	switch {
	case isSameJSON(base, ours):
		return theirs
	case isSameJSON(base, theirs), isSameJSON(ours, theirs):
		return ours
	case isInBoth && areAll('{'):
		return m.mergeObjects(path, mcp.ObjectOrEmpty(base), mcp.ObjectOrEmpty(ours), mcp.ObjectOrEmpty(theirs))
	case isInBoth && areAll('['):
		if items, ok := mergeLists(mcp.ArrayOrEmpty(base), mcp.ArrayOrEmpty(ours), mcp.ArrayOrEmpty(theirs)); ok {
			return mcp.Array(items)
		}
	}
	m.conflicts = append(m.conflicts, strings.TrimPrefix(path, "."))
	return ours
}

func (m *merger) mergeObjects(path string, base, ours, theirs mcp.Object) jsontext.Value {
	var merged mcp.Object
	isDone := map[string]bool{}
	for _, member := range slices.Concat(theirs, ours) {
		if name := member.Name; !isDone[name] {
			isDone[name] = true
			merged = merged.Set(name, m.merge(path+"."+name, base.Get(name), ours.Get(name), theirs.Get(name)))
		}
	}
	return merged.JSON()
}

// mergeLists treats lists as sets, in which an edited item is a removed one and an added one. It fails if both sides may have edited the
// same item, because both versions of a rule would then apply, and if no item is left.
func mergeLists(base, ours, theirs []jsontext.Value) (merged []jsontext.Value, ok bool) {
	weRemoved, weAdded := without(base, ours), without(ours, base)
	theyRemoved, theyAdded := without(base, theirs), without(theirs, base)
	haveBothRemovedOne := len(without(weRemoved, theyRemoved)) < len(weRemoved)
	if haveBothRemovedOne && len(weAdded)+len(theyAdded) > 0 {
		return nil, false
	}
	merged = append(without(ours, theyRemoved), without(theyAdded, weAdded)...)
	return merged, len(merged) > 0
}

func without(items, unwanted []jsontext.Value) []jsontext.Value {
	isUnwanted := map[string]bool{}
	for _, item := range unwanted {
		isUnwanted[string(canonical(item))] = true
	}
	return slices.DeleteFunc(slices.Clone(items), func(item jsontext.Value) bool { return isUnwanted[string(canonical(item))] })
}

func isSameJSON(a, b jsontext.Value) bool { return bytes.Equal(canonical(a), canonical(b)) }

func canonical(v jsontext.Value) jsontext.Value {
	sorted := v.Clone()
	_ = sorted.Format(jsontext.ReorderRawObjects(true)) // fails only for an absent value, which stays empty
	return sorted
}
