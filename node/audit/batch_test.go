package audit

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"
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
		l.Note(Record{ID: "quiet", Kind: KindOutcome})
		if !isWritten() {
			t.Error("the record of a quiet log waits for a timer, want it written at once")
		}

		l.Note(Record{ID: "first", Kind: KindOutcome})
		time.Sleep(noteDelay / 2)
		l.Note(Record{ID: "second", Kind: KindOutcome})
		if isWritten() {
			t.Error("the records of a busy log were written at once, want them to share a write")
		}
		time.Sleep(noteDelay / 2)
		if !isWritten() {
			t.Errorf("a record is unwritten after %s", noteDelay)
		}

		l.Note(Record{ID: "taken along", Kind: KindOutcome})
		if err := l.Append(t.Context(), Record{ID: "use", Kind: KindUse}); err != nil {
			t.Fatal(err)
		}
		l.Note(Record{ID: "last", Kind: KindOutcome})
		time.Sleep(noteDelay)
		if !isWritten() {
			t.Errorf("the record after another write is unwritten after %s", noteDelay)
		}
		if got, want := ids(t, l, Filter{}), []string{"quiet", "first", "second", "taken along", "use", "last"}; !slices.Equal(got, want) {
			t.Errorf("the log has %q, want %q", got, want)
		}
	})
}
