package redaction

import (
	"maps"
	"slices"

	"github.com/sallyport-gateway/sallyport/internal/textscan"
)

// minEmbeddedBytes is the minimum length at which a hidden value is also hidden inside longer words. Shorter values must stand alone.
const minEmbeddedBytes = 4

// known holds the values that fields have selected. Such values are also hidden everywhere else in the same message.
type known map[string]claim

// automaton finds all known values in one pass over a text (Aho-Corasick). It scans backwards, so its state at each position gives the
// longest value that starts there. Most states have a single successor, stored as the next element of states, because a full transition
// table would need far more memory.
type automaton struct {
	states   []state
	first    [256]int32       // the transitions of the root state
	branches map[uint64]int32 // the other transitions, by branch
	values   []value          // the strings to find; index 0 is unused and means none
	// verbatim is set if JSON needs no escape for any value, and each is hidden whatever surrounds it.
	verbatim bool

	// Between matches the search skips ahead, as in the algorithm of Wu and Manber. It considers the last window bytes of each value, and
	// in those the blocks of a few bytes. reach holds, by the hash of a block, how many blocks there are from it to the end of such a window.
	window, block int
	reach         [1 << blockHashBits]uint8
}

const maxWindow, maxBlock, blockHashBits = 16, 4, 12

// blockHash hashes the block that starts at the given offset, by Fibonacci hashing.
func (a *automaton) blockHash(text string, at int) (sum uint32) {
	for _, c := range []byte(text[at : at+a.block]) {
		sum = sum<<8 | uint32(c)
	}
	return sum * 0x9e3779b1 >> (32 - blockHashBits)
}

// state is a state of the Aho-Corasick automaton. It represents a suffix of one or more of the strings to find.
type state struct {
	read     byte
	follows  bool  // this state's parent is the previous element of automaton.states
	branches bool  // the state has transitions in automaton.branches
	back     int32 // the failure link: the state of the longest proper prefix that is also a suffix of some value
	value    int32 // the longest value that starts at the current position
}

func branch(from int32, read byte) uint64 { return uint64(from)<<8 | uint64(read) }

type value struct {
	size    int
	by      *rule
	shorter int32 // the next shorter value that starts at the same position
}

func newAutomaton(k known) *automaton {
	if len(k) == 0 {
		return nil
	}
	size := 0
	for text := range k {
		size += len(text)
	}
	a := &automaton{states: make([]state, 1, 1+size), branches: make(map[uint64]int32, len(k)), values: make([]value, 1, 1+len(k))}
	texts := slices.SortedFunc(maps.Keys(k), func(a, b string) int { return len(b) - len(a) })
	a.window = min(len(texts[len(texts)-1]), maxWindow)
	a.block = min(a.window, maxBlock)
	a.verbatim = a.window >= minEmbeddedBytes
	for _, text := range texts {
		a.verbatim = a.verbatim && textscan.SkipPlain(text, 0) == len(text)
		a.add(text, k[text].field.rule)
	}
	a.link(texts)
	return a
}

func (a *automaton) add(text string, by *rule) {
	for blocks := 1; blocks <= a.window-a.block+1; blocks++ {
		reach := &a.reach[a.blockHash(text, len(text)-a.block+1-blocks)]
		*reach = max(*reach, uint8(blocks))
	}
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
	if !a.states[at].branches {
		return 0
	}
	return a.branches[branch(at, read)]
}

func (a *automaton) grow(at int32, read byte) int32 {
	next := int32(len(a.states))
	follows := at != 0 && at == next-1
	switch {
	case at == 0:
		a.first[read] = next
	case !follows:
		a.branches[branch(at, read)] = next
		a.states[at].branches = true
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
			read := text[len(text)-1-steps]
			from := at[i]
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

// lastEnd returns the greatest offset up to end at which a value may end, or 0.
func (a *automaton) lastEnd(text string, end int) int {
	for end >= a.window {
		skip := a.window - a.block + 1 - int(a.reach[a.blockHash(text, end-a.window)])
		if skip == 0 {
			return end
		}
		end -= skip
	}
	return 0
}

// find reports non-overlapping matches from left to right, choosing the longest value at each position.
func (a *automaton) find(text string, found func(from, to int, by *rule)) {
	type hit struct{ from, value int32 }
	var hits []hit // in right-to-left order
	state := int32(0)
	for at := len(text) - 1; at >= 0; at-- {
		if state == 0 {
			if at = a.lastEnd(text, at+1) - 1; at < 0 {
				break
			}
		}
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
