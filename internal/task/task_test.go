package task_test

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/task"
)

const secret = "s3cret-token"

func explode() { panic("cannot parse " + secret) }

// record captures the panics and the log output of tasks. It replaces the global logger, so this package's tests cannot run in parallel.
func record(t *testing.T) (*task.Recorder, *bytes.Buffer) {
	output := new(bytes.Buffer)
	logger, restore := task.RecordPanics(slog.NewTextHandler(output, nil))
	t.Cleanup(restore)
	return task.RecorderOf(logger), output
}

func wantOnePanic(t *testing.T, recorder *task.Recorder, output *bytes.Buffer) {
	t.Helper()
	if got := recorder.Records(); len(got) != 1 || got[0].Count != 1 || got[0].Site != "task_test.explode" {
		t.Errorf("recorded %+v, want one panic in task_test.explode", got)
	}
	if got := output.String(); !strings.Contains(got, "task_test.go:") || strings.Contains(got, secret) {
		t.Errorf("logged %q, want a stack without the panic's value", got)
	}
}

func TestWaitingForATaskReturnsItsPanicAsAnError(t *testing.T) {
	failing := func() error { explode(); return nil }
	for name, wait := range map[string]func() error{
		"Run": func() error { return task.Run(failing) },
		"WaitGroup": func() error {
			var g task.WaitGroup
			g.Go(explode)
			return task.Try(g.Wait)
		},
		"ErrGroup": func() error {
			var g task.ErrGroup
			g.Go(failing)
			return g.Wait()
		},
		"Flights": func() error {
			var g task.Flights[int]
			return (<-g.DoChan("key", func() (int, error) { return 1, failing() })).Err
		},
	} {
		t.Run(name, func(t *testing.T) {
			recorder, output := record(t)
			if err := wait(); !errors.Is(err, task.ErrPanic) || strings.Contains(err.Error(), secret) {
				t.Errorf("got the error %v, want ErrPanic", err)
			}
			wantOnePanic(t, recorder, output)
		})
	}
}

func TestPanicInABackgroundTaskIsRecorded(t *testing.T) {
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	for name, start := range map[string]func(){
		"Go":         func() { task.Go(explode) },
		"AfterFunc":  func() { task.AfterFunc(0, explode) },
		"AfterDone":  func() { task.AfterDone(ended, explode) },
		"Background": func() { new(task.Background).Go(explode) },
	} {
		t.Run(name, func(t *testing.T) {
			recorder, output := record(t)
			synctest.Test(t, func(*testing.T) {
				start()
				time.Sleep(time.Second)
			})
			wantOnePanic(t, recorder, output)
		})
	}
}

func TestTaskPanicIsNotSwallowedIfNoPanicRecorderIsInstalled(t *testing.T) {
	err := task.Try(func() { task.Keep(t.Context(), func(context.Context) { explode() }) })
	if !errors.Is(err, task.ErrPanic) {
		t.Errorf("Keep ended with %v, want it to continue the panic", err)
	}
}

func TestPanickingTaskIsRestartedWithBackoffAndLoggedOncePerMinute(t *testing.T) {
	recorder, output := record(t)
	synctest.Test(t, func(t *testing.T) {
		const panics = 8
		var runs []context.Context
		began := time.Now()
		task.Keep(t.Context(), func(ctx context.Context) {
			if len(runs) > 0 && runs[len(runs)-1].Err() == nil {
				t.Error("the context of the run that panicked has not ended")
			}
			if runs = append(runs, ctx); len(runs) <= panics {
				explode()
			}
		})
		if took := time.Since(began); len(runs) != panics+1 || took < 10*time.Second {
			t.Errorf("the loop ran %d times in %s, want %d times with growing delays", len(runs), took, panics+1)
		}
		if count, stacks := recorder.Records()[0].Count, strings.Count(output.String(), "\n"); count != panics || stacks != 1 {
			t.Errorf("counted %d panics and logged %d, want %d and 1", count, stacks, panics)
		}
	})
}

func TestRecoveredPanicKeepsTheMessageOfAGoRuntimeError(t *testing.T) {
	record(t)
	var empty []int
	p, _ := errors.AsType[*task.Panic](task.Try(func() { _ = empty[len(secret)] }))
	if p == nil || !strings.Contains(p.Reason, "index out of range") {
		t.Errorf("got %#v, want the runtime's message as the reason", p)
	}
}

func TestHTTPHandlerPanicIsReportedUnlessItIsErrAbortHandler(t *testing.T) {
	recorder, output := record(t)
	for _, handle := range []func(){explode, func() { panic(http.ErrAbortHandler) }} {
		func() {
			defer func() {
				if got := recover(); got != http.ErrAbortHandler {
					t.Errorf("the server got the panic %v, want http.ErrAbortHandler", got)
				}
			}()
			task.Handler(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { handle() })).ServeHTTP(httptest.NewRecorder(), nil)
		}()
	}
	wantOnePanic(t, recorder, output)
}
