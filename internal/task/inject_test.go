package task

import (
	"os"
	"path/filepath"
	"testing"
)

func TestInjectPanicDoesNothingInAnOrdinaryBuild(t *testing.T) {
	const trigger = "a trigger that is too long to be converted on the stack"
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "point"), []byte(trigger), 0o600); err != nil {
		t.Fatal(err)
	}
	t.Setenv("SALLYPORT_FAULT_PANICS", dir)
	if got := testing.AllocsPerRun(10, func() { InjectPanic("point", []byte(trigger)) }); got != 0 {
		t.Errorf("InjectPanic makes %v allocations, want none: its data must neither escape nor be copied", got)
	}
}
