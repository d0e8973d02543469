package main

import (
	"os"
	"os/exec"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"
)

func TestRoundTripsExcludeTheWorkThatTakesAsLongWithoutDelay(t *testing.T) {
	const work, roundTrip = 50, 100
	for want, took := range map[string]durations{
		"1.0 (1.0 to 1.0)": {150},
		"0.0 (0.0 to 0.1)": {60, 20, 40},
		"2.0 (1.9 to 9.0)": {950, 240, 250},
		"1.5 (1.0 to 2.0)": {250, 150},
	} {
		if got := took.summarize(work, roundTrip); got != want {
			t.Errorf("%d gives %s, want %s", took, got, want)
		}
	}
}

// A busy machine can lengthen any duration, so the test checks only the lower bounds that the link and the timers impose.
func TestRegionsBenchmarkWaitsForTheLinkAndForElections_Long(t *testing.T) {
	if err := exec.Command("unshare", "--map-root-user", "--net", "sh", "-c", ": <> /dev/net/tun").Run(); err != nil {
		t.Skipf("the link needs Linux with user namespaces and /dev/net/tun: %v", err)
	}
	const roundTrip = 50 * time.Millisecond
	measure := func(t *testing.T, part, row string) (cells []string) {
		t.Parallel()
		var out strings.Builder
		args := []string{"-only", part, "-program", os.Args[0], "-rounds", "1", "-kills", "1", "-round-trip", roundTrip.String()}
		err := benchRegions(t.Context(), args, &out)
		found := regexp.MustCompile(`(?m)^` + row).FindStringSubmatch(out.String())
		if err != nil || found == nil {
			t.Fatalf("got error %v, want the row %s in:\n%s", err, row, &out)
		}
		return found[1:]
	}
	t.Run("operations", func(t *testing.T) {
		cells := measure(t, "operations", `admin write +(\S+) .*\) +(\S+) \(`)
		work, _ := time.ParseDuration(cells[0])
		trips, _ := strconv.ParseFloat(cells[1], 64)
		if trips+float64(work)/float64(roundTrip) < 1.9 {
			t.Errorf("a write took %s and %.1f round trips, want one to the leader and one between the voters", work, trips)
		}
	})
	t.Run("elections", func(t *testing.T) {
		cells := measure(t, "elections", `many-regions, \S+ apart +(\S+)`)
		if seconds, _ := strconv.ParseFloat(cells[0], 64); seconds < 2 {
			t.Errorf("writes resumed after %.1f s, want at least the heartbeat timeout of 2 s", seconds)
		}
	})
}
