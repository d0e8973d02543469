package adminconsole

import (
	"bytes"
	"slices"
	"strconv"
	"strings"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
)

// merger joins two edits of one JSON document, as version control does with text. An absent value is nil.
type merger struct {
	// conflicts has the dotted paths at which the edits overlap. Where they contradict each other, the result has our value.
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
		if items := m.mergeLists(path, mcp.ArrayOrEmpty(base), mcp.ArrayOrEmpty(ours), mcp.ArrayOrEmpty(theirs)); len(items) > 0 {
			return mcp.Array(items)
		}
	}
	m.noteConflict(path)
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

// mergeLists merges the two versions of each item of base, and keeps the items that either side has added. The order is theirs.
func (m *merger) mergeLists(path string, base, ours, theirs []jsontext.Value) (merged []jsontext.Value) {
	ourPlaces, theirPlaces := locateItems(base, ours), locateItems(base, theirs)
	merged = slices.Clone(theirs)
	for i, item := range base {
		joined := m.mergeItem(path+"."+strconv.Itoa(i), item, itemAt(ours, ourPlaces[i]), itemAt(theirs, theirPlaces[i]))
		if theirPlaces[i] == removed {
			merged = append(merged, joined)
		} else {
			merged[theirPlaces[i]] = joined
		}
	}
	isAddedByUs := slices.Repeat([]bool{true}, len(ours))
	for _, place := range slices.Concat(ourPlaces, locateEqualItems(theirs, ours)) {
		if place != removed {
			isAddedByUs[place] = false
		}
	}
	for i, item := range ours {
		if isAddedByUs[i] {
			merged = append(merged, item)
		}
	}
	return slices.DeleteFunc(merged, func(item jsontext.Value) bool { return item == nil })
}

// mergeItem counts any two edits of one item as a conflict, because together they can permit what neither does: one may give a rule
// another caller, and the other a further tool.
func (m *merger) mergeItem(path string, base, ours, theirs jsontext.Value) jsontext.Value {
	joined := new(merger).merge(path, base, ours, theirs)
	if !isSameJSON(base, ours) && !isSameJSON(base, theirs) && !isSameJSON(ours, theirs) {
		m.noteConflict(path)
	}
	return joined
}

func (m *merger) noteConflict(path string) {
	m.conflicts = append(m.conflicts, strings.TrimPrefix(path, "."))
}

// removed is the place of an item that an edited list no longer has.
const removed = -1

func itemAt(list []jsontext.Value, place int) jsontext.Value {
	if place == removed {
		return nil
	}
	return list[place]
}

// locateEqualItems returns the place in an edited list of each item of base that is unchanged there.
func locateEqualItems(base, edited []jsontext.Value) (places []int) {
	unclaimed := map[string][]int{}
	for place, item := range edited {
		text := string(canonical(item))
		unclaimed[text] = append(unclaimed[text], place)
	}
	places = slices.Repeat([]int{removed}, len(base))
	for i, item := range base {
		if text := string(canonical(item)); len(unclaimed[text]) > 0 {
			places[i], unclaimed[text] = unclaimed[text][0], unclaimed[text][1:]
		}
	}
	return places
}

// locateItems returns the place in an edited list of each item of base. Rules have no ids, so a changed one is taken to be the new
// object with which it shares the most members.
func locateItems(base, edited []jsontext.Value) (places []int) {
	const mostPairs = 10_000 // beyond these, a long list has been rewritten rather than edited
	places = locateEqualItems(base, edited)
	type pair struct{ item, place, shared int }
	var pairs []pair
	isClaimed := map[int]bool{}
	for _, place := range places {
		isClaimed[place] = true
	}
	for i, item := range base {
		if places[i] != removed || item.Kind() != '{' || len(pairs) > mostPairs {
			continue
		}
		for place := range edited {
			if !isClaimed[place] {
				pairs = append(pairs, pair{i, place, countSharedMembers(item, edited[place])})
			}
		}
	}
	slices.SortStableFunc(pairs, func(a, b pair) int { return b.shared - a.shared })
	for _, p := range pairs {
		if p.shared > 0 && places[p.item] == removed && !isClaimed[p.place] {
			places[p.item] = p.place
			isClaimed[p.place] = true
		}
	}
	return places
}

func countSharedMembers(a, b jsontext.Value) (count int) {
	others := mcp.ObjectOrEmpty(b)
	for _, member := range mcp.ObjectOrEmpty(a) {
		if isSameJSON(member.Value, others.Get(member.Name)) {
			count++
		}
	}
	return count
}

func isSameJSON(a, b jsontext.Value) bool { return bytes.Equal(canonical(a), canonical(b)) }

func canonical(v jsontext.Value) jsontext.Value {
	sorted := v.Clone()
	_ = sorted.Format(jsontext.ReorderRawObjects(true)) // fails only for an absent value, which stays empty
	return sorted
}
