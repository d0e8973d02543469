package cli

import (
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"runtime/debug"
	"sync/atomic"
	"testing"
	"time"
)

// serveTaskMetadata starts a fake ECS task metadata endpoint. It responds with the given bodies in order, and then
// keeps repeating the last one.
func serveTaskMetadata(t *testing.T, bodies ...string) (url string) {
	var requests atomic.Int64
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/v4/id/task" {
			http.NotFound(w, r)
			return
		}
		_, _ = io.WriteString(w, bodies[min(int(requests.Add(1)), len(bodies))-1])
	}))
	t.Cleanup(server.Close)
	return server.URL + "/v4/id"
}

func TestECSTaskMemoryLimitIsPolledUntilItIsKnown(t *testing.T) {
	const limited = `{"Limits": {"CPU": 0.25, "Memory": 512}, "Containers": [{"Limits": {"Memory": 128}}]}`
	for name, test := range map[string]struct {
		bodies []string
		want   [2]int64
	}{
		"a limit":          {[]string{limited, `{}`}, [2]int64{512 << 20, 512 << 20}},
		"no limit":         {[]string{`{}`, limited}, [2]int64{noMemoryLimit, noMemoryLimit}},
		"a failure":        {[]string{`not yet`, limited}, [2]int64{noMemoryLimit, 512 << 20}},
		"a negative limit": {[]string{`{"Limits": {"Memory": -1}}`}, [2]int64{noMemoryLimit, noMemoryLimit}},
	} {
		task := ecsTask{metadataURL: serveTaskMetadata(t, test.bodies...), log: slog.New(slog.DiscardHandler)}
		if got := [2]int64{task.memoryLimit(t.Context()), task.memoryLimit(t.Context())}; got != test.want {
			t.Errorf("%s: got the limits %d, want %d", name, got, test.want)
		}
	}
}

func TestGoMemoryLimitFollowsTheECSTask(t *testing.T) {
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(noMemoryLimit))
	t.Setenv("GOMEMLIMIT", "")
	metadata := serveTaskMetadata(t, `{"Limits": {"Memory": 100000}}`)
	defer followMemoryLimit(cgroupFiles("0::/\n", "memory.max", "max"), metadata, slog.New(slog.DiscardHandler))()
	const want = 90_000 << 20
	for deadline := time.Now().Add(time.Minute); debug.SetMemoryLimit(-1) != want; time.Sleep(time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("got the limit %d, want %d", debug.SetMemoryLimit(-1), int64(want))
		}
	}
}

func TestCgroupLimitAppliesBeforeTheECSEndpointAnswers(t *testing.T) {
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(noMemoryLimit))
	t.Setenv("GOMEMLIMIT", "")
	limits := make(chan int64, 1)
	server := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
		select {
		case limits <- debug.SetMemoryLimit(-1):
		default:
		}
	}))
	defer server.Close()
	defer followMemoryLimit(cgroupFiles("0::/\n", "memory.max", "100000000000"), server.URL, slog.New(slog.DiscardHandler))()
	if got, want := <-limits, int64(90_000_000_000); got != want {
		t.Errorf("while the endpoint is asked, got the limit %d, want %d", got, want)
	}
}
