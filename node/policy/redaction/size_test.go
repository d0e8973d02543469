package redaction

import (
	"regexp/syntax"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func FuzzPatternSizeCoversTheCompiledProgram(f *testing.F) {
	for _, seed := range []string{`E-[0-9]{6}`, `a.{0,1000}b`, `(ab|c{2,}){3,30}`, `(?i)\bkey_\w+?$`, `(a*)*x{0}`, `((a{10}){10}){10}`, `(`} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, expression string) {
		size := patternSize(expression)
		if size == 0 || size > maxPatternSize {
			return
		}
		parsed, _ := syntax.Parse(expression, syntax.Perl)
		program, err := syntax.Compile(parsed.Simplify())
		// Every compiled regular expression has two instructions, "fail" and "match", that patternSize does not count.
		const fixed = 2
		if err == nil && len(program.Inst) > size+fixed {
			t.Errorf("patternSize(%q) = %d, but the program has %d instructions", expression, size, len(program.Inst))
		}
	})
}

func TestPatternSizeLimitRefusesOnlyHugePatterns(t *testing.T) {
	for expression, isTooLarge := range map[string]bool{
		`E-[0-9]{6}`: false,
		`eyJ[\w-]{10,1000}\.[\w-]{10,1000}\.[\w-]{10,1000}`: false,
		"E" + strings.Repeat(`.{0,1000}`, 5):                false,
		"E" + strings.Repeat(`.{0,1000}`, 6):                true,
		`(abcdefghijkl){1000}`:                              true,
	} {
		if err := CheckPatternSize(expression); (err != nil) != isTooLarge {
			t.Errorf("CheckPatternSize(%q) = %v, want an error: %t", expression, err, isTooLarge)
		}
	}
}

// The test measures cost in allocations, because they do not depend on the load of the machine.
func TestRulesAreCompiledOnceAndOnlyWhenACallNeedsThem(t *testing.T) {
	state, err := raftfsm.New()
	if err != nil {
		t.Fatal(err)
	}
	index := uint64(0)
	put := func(r raftfsm.Redaction) {
		r.Action = raftfsm.RedactionMask
		data, err := raftfsm.Encode(&raftfsm.PutRedaction{Redaction: r}, raftfsm.RequestID{})
		index++
		if result, failed := state.Apply(index, data); err != nil || failed != nil || result.Err != nil {
			t.Fatal("store the redaction:", err, failed, result.Err)
		}
	}
	// This pattern is too large to be accepted in a new redaction, so compiling it needlessly would show in the count of allocations.
	huge := raftfsm.RedactionPattern{Name: "id", Expression: "E[0-9]" + strings.Repeat(`x{0,1000}`, 6)}
	put(raftfsm.Redaction{Name: "ids", Upstreams: []string{"ledger"}, Patterns: []raftfsm.RedactionPattern{huge}})
	if got := testing.AllocsPerRun(1, func() { New(state, nil).For(Call{Upstream: "crm"}) }); got > 100 {
		t.Errorf("the first call of another upstream makes %v allocations, want at most 100", got)
	}
	e := New(state, nil)
	before := e.For(Call{Upstream: "ledger"})
	if got, _, err := before.Arguments([]byte(`{"a":"E1"}`)); err != nil || string(got) != `{"a":"[id]"}` {
		t.Errorf("the stored rule gives %s (err %v), want the id masked", got, err)
	}
	put(raftfsm.Redaction{Name: "cards", Upstreams: []string{"ledger"}, Classes: []string{"card"}})
	after := e.For(Call{Upstream: "ledger"})
	if len(after.rules) != 2 || after.rules[1] != before.rules[0] {
		t.Errorf("got %d rules after adding one, want 2, and the unchanged one reused", len(after.rules))
	}
	put(raftfsm.Redaction{Name: "ids", Upstreams: []string{"ledger"}, Patterns: []raftfsm.RedactionPattern{{Name: "id", Expression: "F1"}}})
	if got, _, err := e.For(Call{Upstream: "ledger"}).Arguments([]byte(`{"a":"E1 F1"}`)); err != nil || string(got) != `{"a":"E1 [id]"}` {
		t.Errorf("the changed rule gives %s (err %v), want only F1 masked", got, err)
	}
}
