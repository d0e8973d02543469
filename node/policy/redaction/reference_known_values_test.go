package redaction_test

import (
	"maps"
	"slices"
)

// minEmbeddedBytes is the length from which copies of a redacted value are masked even inside longer words. Shorter values are masked only
// where they form a whole word or number.
const minEmbeddedBytes = 4

// known maps the value of each redacted field to the rule that redacts it, so that copies elsewhere in the message can be redacted too.
type known map[string]*rule

// add records every string and number in the subtree n as a value that the given rule redacts.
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

// automaton finds all copies of redacted values in one pass over a text (Aho-Corasick). It scans backwards, so its state at each position
// gives the longest value that starts there. To save memory, it has no full transition table: most states have a single successor, which is
// the next element of the slice states.
type automaton struct {
	states []state
	// first maps each input byte to the state that follows the automaton's root state.
	first    [256]int32
	branches map[branch]int32
	values   []value // the strings to find; index 0 is unused and means none
}

// state is a state of the Aho-Corasick automaton. It represents a suffix of one or more of the strings to find.
type state struct {
	read byte
	// follows is set if this state's parent in the trie is stored directly before it, so that the transition needs no map entry.
	follows bool
	// back is the Aho-Corasick failure link: the state to fall back to when this state has no transition for the next byte.
	back int32
	// value is the index in automaton.values of the longest search string that matches in this state, or 0 if none does.
	value int32
}

type branch struct {
	from int32
	read byte
}

type value struct {
	size int
	by   *rule
	// shorter is the index in automaton.values of the longest other search string that is a prefix of this one, or 0 if there is none.
	shorter int32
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

// next returns the state that follows the given state on the given input byte, or 0 if there is no such transition.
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

// link computes the Aho-Corasick failure links for the search strings in texts, which must be sorted longest first. It works breadth first,
// because each link depends on the links of shallower states.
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
			// Skip states whose failure link is already right: children of the root, and states that an earlier search string has linked.
			if from == 0 || s.back != 0 {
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

// step returns the automaton's state after one more input byte. It follows Aho-Corasick failure links until a transition exists.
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
	// hits collects the matches from right to left, because the text is scanned backwards.
	var hits []hit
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
