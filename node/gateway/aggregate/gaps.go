package aggregate

import (
	"context"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/retry"
	"github.com/sallyport-gateway/sallyport/internal/task"
)

// maxGapPause limits the work that a proxy causes by cutting every client's quiet stream each minute.
const minGapPause, maxGapPause = time.Second, 5 * time.Minute

// gapReports paces the reports of a stream's gaps, the times in which it was closed and may have missed a change. Reports get rarer while
// the stream keeps breaking, but one always follows the last gap.
type gapReports struct {
	// The last report is made at reported, and the next no earlier than pauseUntil.
	reported, pauseUntil time.Time
	count                int
}

func (g *gapReports) schedule(ctx context.Context, report func()) {
	now := time.Now()
	if now.Before(g.reported) { // that report will cover this gap too
		return
	}
	if now.Sub(g.pauseUntil) > maxGapPause {
		g.count = 0
	}
	g.count++
	delay := max(g.pauseUntil.Sub(now), 0)
	g.reported = now.Add(delay)
	g.pauseUntil = g.reported.Add(retry.Delay(minGapPause, maxGapPause, g.count))
	task.Go(func() {
		if retry.Sleep(ctx, delay) == nil {
			report()
		}
	})
}
