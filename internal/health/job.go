package health

import (
	"context"
	"sync"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/task"
)

// jobGrace is how long a job may fail before that counts. Most jobs fail for a moment whenever the leader changes.
const jobGrace = 10 * time.Second

const jobRemedy = "The job tries again by itself. Resolve the other conditions first. If the job still fails, report a bug with " +
	"`sallyport doctor --bundle FILE`."

type jobKey struct{}

type job struct {
	check Check

	mu      sync.Mutex // protects the following
	failure string     // empty if the last round succeeded
	since   time.Time  // the first of the consecutive failures
	ended   bool
}

// RunJob runs a background job, which has the condition job/NAME until it returns. The condition is Unknown until the job calls ReportJob,
// so a job that never reports is visible. After a panic the job starts again, so it must be able to run more than once.
func (r *Registry) RunJob(ctx context.Context, name string, run func(context.Context)) {
	j := &job{check: r.Check(Job, name)}
	defer func() {
		j.mu.Lock()
		defer j.mu.Unlock()
		j.ended = true
		j.check.Remove()
	}()
	task.Keep(context.WithValue(ctx, jobKey{}, j), func(ctx context.Context) {
		hasReturned := false
		defer func() {
			if !hasReturned {
				ReportJob(ctx, task.ErrPanic)
			}
		}()
		run(ctx)
		hasReturned = true
	})
}

// ReportJob reports the outcome of one round of the job to which RunJob passed ctx. A job that waits for work reports nil before it waits.
// A failure counts unless a round succeeds within jobGrace. Outside a job, and after ctx has ended, ReportJob does nothing.
func ReportJob(ctx context.Context, err error) {
	j, ok := ctx.Value(jobKey{}).(*job)
	if !ok || ctx.Err() != nil {
		return
	}
	if err == nil {
		task.InjectPanic("job", j.check.subject)
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	switch {
	case j.ended:
	case err == nil:
		j.failure = ""
		j.check.OK()
	default:
		if j.failure == "" {
			j.since = time.Now()
			task.AfterFunc(jobGrace, func() {
				j.mu.Lock()
				defer j.mu.Unlock()
				j.publishFailure()
			})
		}
		j.failure = `the job "` + j.check.subject + `" fails: ` + err.Error()
		j.publishFailure()
	}
}

// publishFailure passes a failure that has outlasted jobGrace on to the registry. The caller holds j.mu.
func (j *job) publishFailure() {
	if !j.ended && j.failure != "" && time.Since(j.since) >= jobGrace {
		j.check.Fail(j.failure, jobRemedy)
	}
}
