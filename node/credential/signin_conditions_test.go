package credential

import (
	"testing"
	"time"
)

func TestManyRefusalsAtOnceAreToldFromOrdinaryDepartures(t *testing.T) {
	for _, c := range []struct {
		refused, users int
		spacing        time.Duration
		want           bool
	}{
		{0, 0, 0, false},
		{2, 2, time.Minute, false},
		{3, 10, time.Minute, true},
		{5, 10, time.Hour, false},
		{19, 200, time.Minute, false},
		{20, 200, time.Minute, true},
		{50, 10_000, time.Second, true},
	} {
		var times []int64
		for i := range int64(c.refused) {
			times = append(times, i*c.spacing.Milliseconds())
		}
		if got := areManyAtOnce(times, c.users); got != c.want {
			t.Errorf("refusals of %d of %d users, %s apart, are many at once: %t, want %t", c.refused, c.users, c.spacing, got, c.want)
		}
	}
}
