package refresh

import (
	"testing"
	"time"
)

func TestLargeBacklogOfDueRefreshesIsScannedLessOften(t *testing.T) {
	for due, want := range map[int]time.Duration{0: pollInterval, 1000: pollInterval, 20_000: 4 * time.Second, 400_000: 10 * time.Second} {
		if got := pauseAfterScan(due); got != want {
			t.Errorf("the pause after %d due credentials is %s, want %s", due, got, want)
		}
	}
}
