package upstream

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sallyport-gateway/sallyport/node/credential/availability"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
)

var _ availability.StatusError = StatusError(0)

func TestBreakerOpensOnFailuresToConnectAndTriesOneRequestAtATime(t *testing.T) {
	b := newBreaker()
	now := time.Unix(1_800_000_000, 0)
	key := pipeline.UpstreamVersion{Name: "u", Index: 1}
	refused := errors.New("connection refused")
	wantAllowed := func(step string, want bool) {
		t.Helper()
		if err := b.allow(key, now); (err == nil) != want || (err != nil && !errors.Is(err, refused)) {
			t.Fatalf("%s: allow returned %v, want allowed = %v", step, err, want)
		}
	}
	for range 2 * breakerThreshold {
		b.record(key, errors.New("timeout"), false, now)
	}
	for range breakerThreshold {
		wantAllowed("below the threshold", true)
		b.record(key, refused, true, now)
	}
	wantAllowed("during the pause", false)
	if edited := (pipeline.UpstreamVersion{Name: "u", Index: 2}); b.allow(edited, now) != nil {
		t.Error("want the circuit open for the failing configuration only")
	}
	now = now.Add(maxPause)
	wantAllowed("the trial", true)
	wantAllowed("beside the trial", false)
	now = now.Add(trialTimeout)
	wantAllowed("after a slow trial", true)
	b.record(key, errors.New("the client went away"), false, now)
	wantAllowed("after a trial without a result", true)
	b.record(key, nil, false, now)
	wantAllowed("after a success", true)
	wantAllowed("after a success", true)
}

func TestStalledResponseTimesOut(t *testing.T) {
	for mediaType, half := range map[string]string{"application/json": `{"jsonrpc":"2.0",`, "text/event-stream": "data: {"} {
		synctest.Test(t, func(t *testing.T) {
			from, to := io.Pipe()
			defer to.Close()
			go func() { _, _ = io.WriteString(to, half) }()
			began := time.Now()
			resp := &http.Response{StatusCode: http.StatusOK, Header: http.Header{"Content-Type": {mediaType}}, Body: from, ContentLength: -1}
			if _, err := readReply(resp, nil); !errors.Is(err, errStalled) || time.Since(began) != stallTimeout {
				t.Errorf("%s: got %v after %v, want a stall after %v", mediaType, err, time.Since(began), stallTimeout)
			}
		})
	}
}

func TestSessionStoresABoundedPartOfTheInitializeResult(t *testing.T) {
	for name, test := range map[string]struct{ instructions, capabilities, wantMembers int }{
		"usual":              {1000, 10, 4},
		"long instructions":  {8 << 20, 10, 3},
		"large capabilities": {10, maxInitializeMember, 0},
	} {
		copied, err := copyInitializeResult(fmt.Appendf(
			nil, `{"protocolVersion":"2025-11-25","capabilities":{"experimental":%q},"serverInfo":{"name":"u"},"instructions":%q,"_meta":{}}`,
			strings.Repeat("c", test.capabilities), strings.Repeat("i", test.instructions),
		))
		if len(copied) != test.wantMembers || (err != nil) != (test.wantMembers == 0) || cap(copied.Get("capabilities")) > maxInitializeMember {
			t.Errorf("%s: stored %d members (err %v), want copies of %d", name, len(copied), err, test.wantMembers)
		}
	}
}
