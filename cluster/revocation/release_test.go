package revocation

import (
	"os"
	"path/filepath"
	"reflect"
	"testing"
)

// Pending revocations that an earlier release stored must still be enforced after an upgrade.
func TestPendingRevocationsStoredByAnEarlierReleaseAreReadable(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "revocations")
	if err := os.CopyFS(dir, os.DirFS("testdata/0.1.0-dev")); err != nil {
		t.Fatal(err)
	}
	if got, want := open(t, dir).List(), []Event{fakeEvent(1)}; !reflect.DeepEqual(got, want) {
		t.Errorf("pending revocations = %+v, want %+v", got, want)
	}
}
