//go:build faults

package faults

import (
	"cmp"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/anishathalye/porcupine"
)

// Action is the kind of operation that a client performs on a register: a single named value, whose history is checked for linearizability.
type Action string

// Clients perform these actions on a register. No value is written twice, so a value that is read identifies the write that stored it.
const (
	Write     Action = "write"
	Swap      Action = "swap"  // Swap is a compare-and-swap: it writes only if the current value is Op.Expect.
	Read      Action = "read"  // Read is a linearizable read.
	LocalRead Action = "local" // LocalRead reads the node's own replica, which may be stale.
)

// Outcome says whether an operation took effect, as far as its client knows.
type Outcome string

// An operation has one of these outcomes.
const (
	Done    Outcome = "done"
	Refused Outcome = "refused" // The operation has had no effect, and never will.
	Unknown Outcome = "unknown" // The operation may take effect now, later or never.
)

// Op is one operation on one register, including its retries.
type Op struct {
	Client, Node int // Node is the node that received the first attempt.
	Action       Action
	Key          string
	Value        string // Value is the value written or read. A register that was never written holds "".
	Expect       string
	Call, Return time.Duration
	Outcome      Outcome
	// A local read can ask the node to catch up with an earlier write first (min_index). After is when that write began, so the read must see
	// all writes acknowledged by then. Sees is the value of that write, if it was to the same key.
	After time.Duration
	Sees  string
	// Denied is set if one attempt of a write had an unknown outcome, and the cluster then refused its retry.
	Denied bool
}

func (o Op) String() string {
	text := fmt.Sprintf("%s %s = %q", o.Action, o.Key, o.Value)
	if o.Action == Swap {
		text = fmt.Sprintf("swap %s from %q to %q", o.Key, o.Expect, o.Value)
	}
	return fmt.Sprintf(
		"%s at node %d by client %d, %.3fs to %.3fs (%s)", text, o.Node, o.Client, o.Call.Seconds(), o.Return.Seconds(), o.Outcome,
	)
}

func (o Op) writes() bool { return o.Action == Write || o.Action == Swap }

// History records the clients' operations.
type History struct {
	mu  sync.Mutex
	ops []Op
}

// Add records a finished operation. Callers leave out failed reads, which say nothing about the stored value.
func (h *History) Add(o Op) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.ops = append(h.ops, o)
}

// ByKey returns the operations on each register, sorted by their start times.
func (h *History) ByKey() map[string][]Op {
	h.mu.Lock()
	defer h.mu.Unlock()
	all := map[string][]Op{}
	for _, o := range h.ops {
		all[o.Key] = append(all[o.Key], o)
	}
	for _, ops := range all {
		slices.SortStableFunc(ops, func(a, b Op) int { return cmp.Compare(a.Call, b.Call) })
	}
	return all
}

// register tells the linearizability checker porcupine how one stored value must behave. Refused compare-and-swaps are not checked, because
// a former leader may refuse one on the basis of an outdated value.
var register = porcupine.Model{
	Init: func() any { return "" },
	Step: func(state, input, output any) (bool, any) {
		in, out := input.(Op), output.(Op)
		switch in.Action {
		case Write:
			return true, in.Value
		case Swap:
			if state == in.Expect {
				return true, in.Value
			}
			return out.Outcome != Done, state
		default:
			return state == out.Value, state
		}
	},
	DescribeOperation: func(_, output any) string { return output.(Op).String() },
	DescribeState:     func(state any) string { return fmt.Sprintf("%q", state) },
}

// Linearizable checks that the writes and consistent reads of one register are linearizable. Its second result is for porcupine.Visualize.
func Linearizable(ops []Op, limit time.Duration) (porcupine.CheckResult, porcupine.LinearizationInfo) {
	var history []porcupine.Operation
	last := time.Duration(0)
	for _, o := range ops {
		last = max(last, o.Return)
	}
	seen := observed(ops)
	for _, o := range ops {
		if o.Action == LocalRead || o.Outcome == Refused {
			continue
		}
		if o.Outcome == Unknown {
			// A write with an unknown outcome whose value no client saw may never have happened, so it is left out of the check.
			if _, ok := seen[o.Value]; !ok {
				continue
			}
			o.Return = last + time.Second
		}
		history = append(history, porcupine.Operation{ClientId: o.Client, Input: o, Call: int64(o.Call), Output: o, Return: int64(o.Return)})
	}
	return porcupine.CheckOperationsVerbose(register, separate(history), limit)
}

// separate assigns different client numbers to overlapping operations, as the visualization requires. They overlap because a client
// continues after an operation with an unknown outcome.
func separate(history []porcupine.Operation) []porcupine.Operation {
	var busy []int64
	for i, o := range history {
		lane := slices.IndexFunc(busy, func(until int64) bool { return until < o.Call })
		if lane < 0 {
			lane = len(busy)
			busy = append(busy, 0)
		}
		busy[lane] = o.Return
		history[i].ClientId = lane
	}
	return history
}

// observed returns, for each value, the earliest time by which a read or a successful swap had seen it.
func observed(ops []Op) map[string]time.Duration {
	seen := map[string]time.Duration{}
	note := func(value string, at time.Duration) {
		if known, ok := seen[value]; !ok || at < known {
			seen[value] = at
		}
	}
	for _, o := range ops {
		switch {
		case o.Outcome != Done:
		case o.writes():
			if o.Action == Swap {
				note(o.Expect, o.Return)
			}
		default:
			note(o.Value, o.Return)
		}
	}
	return seen
}

// StaleReads lists the reads of one register that returned a wrong or outdated value. A local read may lag by at most the duration bound,
// and must reflect the write whose index it passed as min_index. No read may return a value that was never written, was refused, or was
// written after the read.
func StaleReads(ops []Op, bound time.Duration) []string {
	called := map[string]time.Duration{"": -1}
	refused := map[string]bool{}
	effective := map[string]time.Duration{"": -1} // effective maps each value to the time by which its write had certainly taken effect.
	for _, o := range ops {
		if !o.writes() {
			continue
		}
		called[o.Value] = o.Call
		refused[o.Value] = o.Outcome == Refused
		if o.Outcome == Done {
			effective[o.Value] = o.Return
		}
	}
	for value, at := range observed(ops) {
		if known, ok := effective[value]; !ok || at < known {
			effective[value] = at
		}
	}
	swapped := map[string]string{} // swapped maps each value that a swap wrote to the value that it replaced.
	for _, o := range ops {
		if o.Action == Swap && o.Outcome != Refused {
			swapped[o.Value] = o.Expect
		}
	}
	// replaced returns the earliest time by which a value had certainly been overwritten, and the value that overwrote it. The time is -1 if
	// there is no proof that the value was overwritten.
	replaced := func(value string) (at time.Duration, by string) {
		at = -1
		for other, call := range called {
			expected, isSwap := swapped[other]
			after := call > effective[value] || (isSwap && expected == value)
			if over, ok := effective[other]; ok && after && (at < 0 || over < at) {
				at, by = over, other
			}
		}
		return at, by
	}
	var wrong []string
	for _, o := range ops {
		if o.writes() || o.Outcome != Done {
			continue
		}
		call, written := called[o.Value]
		switch {
		case !written:
			wrong = append(wrong, fmt.Sprintf("%s: nobody wrote that", o))
			continue
		case refused[o.Value]:
			wrong = append(wrong, fmt.Sprintf("%s: that write was refused", o))
			continue
		case call > o.Return:
			wrong = append(wrong, fmt.Sprintf("%s: that was written at %.3fs only", o, call.Seconds()))
			continue
		}
		if o.Action != LocalRead {
			continue // Consistent reads are checked by the function Linearizable instead.
		}
		if o.Sees != "" && effective[o.Value] < called[o.Sees] {
			wrong = append(wrong, fmt.Sprintf("%s: it asked for the index of %q, which was written later than that", o, o.Sees))
			continue
		}
		oldest := max(o.Call-bound, o.After)
		if at, by := replaced(o.Value); at >= 0 && at < oldest {
			wrong = append(wrong, fmt.Sprintf("%s: %q had replaced that by %.3fs, the read may show what was current from %.3fs on", o, by,
				at.Seconds(), oldest.Seconds()))
		}
	}
	return wrong
}

// RefusedButApplied lists the writes to one register that took effect although a retry of the same request was
// refused. Request ids exist to prevent that.
func RefusedButApplied(ops []Op) []string {
	var wrong []string
	seen := observed(ops)
	for _, o := range ops {
		if at, ok := seen[o.Value]; ok && o.writes() && o.Denied && o.Outcome != Done {
			wrong = append(wrong, fmt.Sprintf("%s: its repetition was refused, and yet it was there by %.3fs", o, at.Seconds()))
		}
	}
	return wrong
}
