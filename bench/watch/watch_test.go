package watch

import (
	"fmt"
	"net/http"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/transport"
)

func TestBenchmarkObserverRecordsTheHighestStalenessThatAnyNodeReports(t *testing.T) {
	o := observer{plan: Plan{Interval: time.Hour}}
	for _, status := range []string{`{"staleness":"1s"}`, `{"staleness":"7.5s"}`, `{}`, `no JSON`} {
		dataDir := t.TempDir()
		ln, err := transport.ListenLocal(t.Context(), dataDir, localSocket)
		if err != nil {
			t.Fatal(err)
		}
		defer ln.Close()
		node := http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Type", "application/json")
			fmt.Fprint(w, status)
		})
		go func() { _ = http.Serve(ln, node) }()
		o.plan.Nodes = append(o.plan.Nodes, dataDir)
	}
	stop := o.start(t.Context())
	stop()
	if o.result.Staleness != 7500*time.Millisecond || len(o.result.Failures) != 2 {
		t.Errorf("got %+v, want a staleness of 7.5s and two failures", o.result)
	}
}
