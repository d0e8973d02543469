package outbox

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"
)

// The outbox stores token requests and their responses on disk. It must read the files of a released version, or an upgrade would lose
// tokens.
func TestOutboxWrittenByAReleasedVersionIsReadable(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "outbox")
	if err := os.CopyFS(dir, os.DirFS("testdata/0.1.0-dev")); err != nil {
		t.Fatal(err)
	}
	b := open(t, dir)
	for n, want := range []Entry{{Mark: markOf(1)}, {Mark: markOf(2), Answered: true, KeyID: 7, Bytes: len(answerOf(2))}} {
		if got, ok := b.Get(idOf(n + 1)); !ok || got != want {
			t.Errorf("attempt %d: %+v, want %+v", n+1, got, want)
		}
	}
	if sealed, err := b.Sealed(idOf(2)); err != nil || !bytes.Equal(sealed, answerOf(2)) {
		t.Errorf("Sealed = %q, %v, want the stored response", sealed, err)
	}
}
