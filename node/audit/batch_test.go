package audit

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sallyport-gateway/sallyport/api/auditrecord"
)

func TestNotedRecordIsWrittenAtOnceInAQuietLogAndOtherwiseWithinTheDelay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := open(t, t.TempDir())
		// A search would write the queued records itself.
		isWritten := func() bool {
			synctest.Wait()
			l.mu.Lock()
			defer l.mu.Unlock()
			return l.next == nil
		}
		l.Note(Record{ID: "quiet", Kind: auditrecord.KindOutcome})
		if !isWritten() {
			t.Error("the record of a quiet log waits for a timer, want it written at once")
		}

		l.Note(Record{ID: "first", Kind: auditrecord.KindOutcome})
		time.Sleep(noteDelay / 2)
		l.Note(Record{ID: "second", Kind: auditrecord.KindOutcome})
		if isWritten() {
			t.Error("the records of a busy log were written at once, want them to share a write")
		}
		time.Sleep(noteDelay / 2)
		if !isWritten() {
			t.Errorf("a record is unwritten after %s", noteDelay)
		}

		l.Note(Record{ID: "taken along", Kind: auditrecord.KindOutcome})
		if err := l.Append(t.Context(), Record{ID: "use", Kind: auditrecord.KindUse}); err != nil {
			t.Fatal(err)
		}
		l.Note(Record{ID: "last", Kind: auditrecord.KindOutcome})
		time.Sleep(noteDelay)
		if !isWritten() {
			t.Errorf("the record after another write is unwritten after %s", noteDelay)
		}
		if got, want := ids(t, l, Filter{}), []string{"quiet", "first", "second", "taken along", "use", "last"}; !slices.Equal(got, want) {
			t.Errorf("the log has %q, want %q", got, want)
		}
	})
}

func BenchmarkCall(b *testing.B) {
	l, err := Open(Config{Dir: b.TempDir(), Node: "bench"})
	if err != nil {
		b.Fatal(err)
	}
	defer l.Close()
	use := Record{
		ID: strings.Repeat("A", 26), Kind: auditrecord.KindUse, Agent: "Bench", Token: "gt-0123456789", Upstream: "u", Method: "tools/call",
		Item: "echo", Era: "modern", Decision: auditrecord.Allowed, Policies: []string{"bench"},
		Credential: "u:gateway", Generation: 1, ArgumentsSHA256: auditrecord.Digest{1},
	}
	outcome := Record{
		ID: use.ID, Kind: auditrecord.KindOutcome, Agent: "Bench", Upstream: "u", Method: "tools/call", Item: "echo",
		Status: "ok", Micros: 1234, Bytes: 400,
	}
	b.ReportAllocs()
	b.SetParallelism(32)
	b.RunParallel(func(pb *testing.PB) {
		for pb.Next() {
			if err := l.Append(b.Context(), use); err != nil {
				b.Error(err)
			}
			l.Note(outcome)
		}
	})
}
