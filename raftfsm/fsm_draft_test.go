package raftfsm

import (
	"bytes"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/raftfsm/internal/store"
)

func TestDryRunIgnoresOrdinaryCommandErrorsAndChangesNoState(t *testing.T) {
	r := withColleagues(t, 2)
	before, pooled := snapshotOf(t, r.State), r.strings.bytes
	view := r.Read()
	watches := []Watch{view.WatchAll(), view.WatchChecks(), view.WatchRevocations()}
	for _, c := range []Command{
		&PutCheck{Check: Check{Name: "new"}},
		&PutSCIMUser{SCIMUser: SCIMUser{ID: "p0", IdP: "corp", UserName: "p0", User: "corp#p0", Groups: []string{"new"}}, MatchByName: true},
		&Revoke{Revocation: Revocation{ID: "r", Kind: RevokeUser, Subject: "corp#p1"}},
		&DeleteIdentityProvider{Name: "corp"},
		&DeleteCheck{Name: "created by an entry in flight"},
		&PutCheck{},
	} {
		if err := r.Try(encode(t, c, RequestID{1})); err != nil {
			t.Errorf("Try(%T) = %v, want nil", c, err)
		}
	}
	if !bytes.Equal(snapshotOf(t, r.State), before) || r.strings.bytes != pooled {
		t.Error("Try has changed the state or its pool of strings")
	}
	for i, w := range watches {
		if w.Fired() {
			t.Errorf("Try has fired watch %d", i)
		}
	}
}

func TestDryRunReturnsAnErrorForACommandThatPanics(t *testing.T) {
	// To simulate a bug, build a state that lacks the table to which the command PutCheck writes, so that the command panics.
	var schemas []*store.Schema
	for _, table := range tables {
		if table.Schema != tableChecks.Schema {
			schemas = append(schemas, table.Schema)
		}
	}
	db := store.New(schemas...)
	db.Commit(nil)
	r := newReplica(t)
	r.current.Store(new(newView(db, 0)))

	for name, try := range map[string]func(Command) error{
		"State.Try":   func(c Command) error { return r.Try(encode(t, c, RequestID{})) },
		"Draft.Apply": r.Read().Draft().Apply,
	} {
		if err := try(&PutCheck{Check: Check{Name: "c"}}); !errors.Is(err, ErrPanicked) {
			t.Errorf("%s of a command that panics = %v, want ErrPanicked", name, err)
		}
		if err := try(&Barrier{}); err != nil {
			t.Errorf("%s of the next command = %v, want nil", name, err)
		}
	}
}

func TestCommandNameIsReadFromTheHeaderOfALogEntryAlone(t *testing.T) {
	authored, err := EncodeBy(&DeleteCheck{Name: "c"}, RequestID{}, "author")
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		data []byte
		want string
	}{{authored[:headBytes], "DeleteCheck"}, {nil, "unknown"}, {bytes.Repeat([]byte{0xff}, headBytes), "unknown"}} {
		if got := EntryKind(c.data); got != c.want {
			t.Errorf("EntryKind(%x) = %q, want %q", c.data, got, c.want)
		}
	}
}

// BenchmarkDraft compares the cost of a command's dry run with that of applying it, in a state with 100,000 users. Run it with few
// iterations, such as -benchtime 20x.
func BenchmarkDraft(b *testing.B) {
	const people = 100_000
	r := withColleagues(b, people)
	for _, c := range []struct {
		name    string
		command func(n uint64) Command
	}{
		{"Barrier", func(uint64) Command { return &Barrier{} }},
		{"PutUser", func(n uint64) Command { return &PutUser{User: *newUser(fmt.Sprint("corp#new", n))} }},
		{"RevokeUser", func(n uint64) Command {
			return &Revoke{Revocation: Revocation{ID: fmt.Sprint("r", n), Kind: RevokeUser, Subject: fmt.Sprint("corp#p", n%people)}}
		}},
		{"Purge", func(uint64) Command { return &Purge{} }},
		{"Change1000", func(n uint64) Command {
			change := &CommitChange{Revision: Revision{ID: fmt.Sprint("c", n)}}
			for i := range 1000 {
				put := &PutAgent{Agent: Agent{Name: fmt.Sprint("agent-", n, "-", i)}}
				change.Part.Steps = append(change.Part.Steps, Step{Command: encode(b, put, RequestID{})})
			}
			return change
		}},
	} {
		b.Run(c.name, func(b *testing.B) {
			var drafting, applying time.Duration
			for b.Loop() {
				r.next++
				data := encode(b, c.command(r.next), RequestID{})
				began := time.Now()
				draftErr := r.Try(data)
				drafted := time.Now()
				res, err := r.Apply(r.next, data)
				drafting, applying = drafting+drafted.Sub(began), applying+time.Since(drafted)
				if err := errors.Join(draftErr, err, res.Err); err != nil {
					b.Fatal(err)
				}
			}
			b.ReportMetric(float64(drafting)/float64(b.N), "ns/op")
			b.ReportMetric(float64(drafting)/float64(applying), "draft/apply")
		})
	}
}
