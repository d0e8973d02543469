package load

import (
	"cmp"
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/retry"
)

func TestEveryRequestIsAccountedFor(t *testing.T) {
	const s, never = time.Second, time.Hour
	for name, test := range map[string]struct {
		plan               Plan
		latency, interrupt time.Duration
		want               string
	}{
		"a total":           {Plan{Total: 5}, s, 0, "5 in 3s, 0 unsent, map[]"},
		"a rate":            {Plan{Rate: 10, Length: 3 * s}, 0, 0, "30 in 3s, 0 unsent, map[]"},
		"a total at a rate": {Plan{Rate: 1, Total: 2}, 0, 0, "2 in 2s, 0 unsent, map[]"},
		"too high a rate":   {Plan{Rate: 10, Length: 3 * s}, s, 0, "8 in 4.1s, 22 unsent, map[]"},
		"answers come late": {Plan{Length: s}, 5 * s, 0, "2 in 5s, 0 unsent, map[]"},
		"no answers":        {Plan{Length: s}, never, 0, "2 in 1s, 0 unsent, map[no answer in time:2]"},
		"a short timeout":   {Plan{Length: 2 * s, Timeout: s}, 2 * s, 0, "4 in 2s, 0 unsent, map[no answer in time:4]"},
		"an interrupt":      {Plan{}, 2 * s, 3 * s, "4 in 4s, 0 unsent, map[]"},
		"interrupted hang":  {Plan{}, never, 3 * s, "2 in 3s, 0 unsent, map[no answer before the interrupt:2]"},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), cmp.Or(test.interrupt, never))
			defer cancel()
			var sent atomic.Int64
			plan := test.plan
			plan.Connections, plan.Workers = 1, 2
			plan.Connect = func(context.Context, int) (Conn, error) {
				return fake(func(ctx context.Context) error {
					sent.Add(1)
					return retry.Sleep(ctx, test.latency)
				}), nil
			}
			o, err := Run(ctx, plan)
			if err != nil {
				t.Fatal(err)
			}
			got := fmt.Sprintf("%d in %s, %d unsent, %v", o.Requests, o.Took, o.Unsent, o.Failures)
			if got != test.want || sent.Load() != o.Requests {
				t.Errorf("%s: got %q for %d requests, want %q", name, got, sent.Load(), test.want)
			}
		})
	}
}
