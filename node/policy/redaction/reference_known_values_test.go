package redaction_test

import (
	"maps"
	"slices"
)

// minEmbeddedBytes is the minimum length at which a hidden value is also hidden inside longer words. Shorter values must stand alone.
const minEmbeddedBytes = 4

// known maps each value that a rule has selected by JSONPath to that rule. Such values are also hidden everywhere else in the same message.
type known map[string]*rule

// add records every string and number in the subtree n as a value to hide. by is the rule that selected n.
func (k known) add(n *node, by *rule) {
	for _, item := range n.items {
		k.add(item, by)
	}
	if n.inner != nil {
		k.add(n.inner, by)
	}
	if (n.kind != '"' && n.kind != '0') || n.text == "" {
		return
	}
	if old, ok := k[n.text]; !ok || stricter(by, old) {
		k[n.text] = by
	}
}

// automaton finds all known values in one pass over a text (Aho-Corasick). It scans backwards, so its state at each position gives the
// longest value that starts there. Most states have a single successor, stored as the next element of states, because a full transition
// table would need far more memory.
type automaton struct {
	states   []state
	first    [256]int32 // the transitions of the root state
	branches map[branch]int32
	values   []value // the strings to find; index 0 is unused and means none
}

// state is a state of the Aho-Corasick automaton. It represents a suffix of one or more of the strings to find.
type state struct {
	read    byte
	follows bool  // this state's parent is the previous element of automaton.states
	back    int32 // the failure link: the state of the longest proper prefix that is also a suffix of some value
	value   int32 // the longest value that starts at the current position
}

type branch struct {
	from int32
	read byte
}

type value struct {
	size    int
	by      *rule
	shorter int32 // the next shorter value that starts at the same position
}

func newAutomaton(k known) *automaton {
	if len(k) == 0 {
		return nil
	}
	a := &automaton{states: make([]state, 1), branches: map[branch]int32{}, values: make([]value, 1)}
	texts := slices.SortedFunc(maps.Keys(k), func(a, b string) int { return len(b) - len(a) })
	for _, text := range texts {
		a.add(text, k[text])
	}
	a.link(texts)
	return a
}

func (a *automaton) add(text string, by *rule) {
	at := int32(0)
	for i := len(text) - 1; i >= 0; i-- {
		next := a.next(at, text[i])
		if next == 0 {
			next = a.grow(at, text[i])
		}
		at = next
	}
	a.states[at].value = int32(len(a.values))
	a.values = append(a.values, value{size: len(text), by: by})
}

// next returns the successor of state at for the byte read, or 0 if there is none.
func (a *automaton) next(at int32, read byte) int32 {
	if at == 0 {
		return a.first[read]
	}
	if next := at + 1; int(next) < len(a.states) && a.states[next].follows && a.states[next].read == read {
		return next
	}
	return a.branches[branch{at, read}]
}

func (a *automaton) grow(at int32, read byte) int32 {
	next := int32(len(a.states))
	follows := at != 0 && at == next-1
	switch {
	case at == 0:
		a.first[read] = next
	case !follows:
		a.branches[branch{at, read}] = next
	}
	a.states = append(a.states, state{read: read, follows: follows})
	return next
}

// link computes the failure links. texts holds the values, longest first. They are walked in lockstep (breadth first), because a failure
// link points to a shallower state.
func (a *automaton) link(texts []string) {
	at := make([]int32, len(texts))
	for steps := 0; ; steps++ {
		for len(texts) > 0 && len(texts[len(texts)-1]) == steps {
			texts = texts[:len(texts)-1]
		}
		if len(texts) == 0 {
			return
		}
		for i, text := range texts {
			read, from := text[len(text)-1-steps], at[i]
			at[i] = a.next(from, read)
			s := &a.states[at[i]]
			if from == 0 || s.back != 0 { // states at depth 1 keep the root as their failure link, and a shared suffix is already linked
				continue
			}
			s.back = a.step(a.states[from].back, read)
			if shorter := a.states[s.back].value; s.value == 0 {
				s.value = shorter
			} else {
				a.values[s.value].shorter = shorter
			}
		}
	}
}

// step consumes one byte, following failure links as needed.
func (a *automaton) step(at int32, read byte) int32 {
	for {
		if next := a.next(at, read); next != 0 || at == 0 {
			return next
		}
		at = a.states[at].back
	}
}

// find reports non-overlapping matches from left to right, choosing the longest value at each position.
func (a *automaton) find(text string, found func(from, to int, by *rule)) {
	if a == nil {
		return
	}
	type hit struct{ from, value int32 }
	var hits []hit // in right-to-left order
	state := int32(0)
	for at := len(text) - 1; at >= 0; at-- {
		state = a.step(state, text[at])
		v := a.states[state].value
		for v != 0 && a.values[v].size < minEmbeddedBytes && (insideRun(text, at) || insideRun(text, at+a.values[v].size)) {
			v = a.values[v].shorter
		}
		if v != 0 {
			hits = append(hits, hit{int32(at), v})
		}
	}
	end := 0
	for _, h := range slices.Backward(hits) {
		if from, v := int(h.from), a.values[h.value]; from >= end {
			end = from + v.size
			found(from, end, v.by)
		}
	}
}
