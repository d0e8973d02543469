package server

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"testing"
)

// filler returns text of the given size that differs for each seed.
func filler(seed, size int) string {
	line := fmt.Sprintf("%d-", seed)
	return strings.Repeat(line, size/len(line)+1)[:size]
}

// A Go proxy that starts to respond before it has read the whole request can truncate responses under load (golang/go#40747). The test
// does not call t.Parallel, because it uses every processor and the voters of other tests would miss their heartbeats.
func TestParallelResponsesAreNotTruncated_Long(t *testing.T) {
	const calls, workers = 6000, 64
	f := launch(t)
	u := newScriptedUpstream(t, onlyModernEra, func(w http.ResponseWriter, s *upstreamRequest) {
		var p struct {
			Arguments struct {
				Seed int
				Fill string
			}
		}
		if err := json.Unmarshal(s.Params, &p); err != nil || p.Arguments.Fill != filler(p.Arguments.Seed, 300) {
			t.Errorf("the upstream received corrupted arguments %q (err %v)", s.Body, err)
		}
		reply(w, s, `{"resultType":"complete","content":[{"type":"text","text":"`+filler(p.Arguments.Seed, 2000+p.Arguments.Seed%4000)+`"}]}`)
	})
	f.putStaticUpstream("u", u.URL, "X-Api-Key", "k")
	rt := f.protocols()["HTTP/1.1"]
	seeds := make(chan int)
	var working sync.WaitGroup
	for range workers {
		working.Go(func() {
			for seed := range seeds {
				resp, err := rt.RoundTrip(f.modern("u", fmt.Sprint(seed), "t", fmt.Sprintf(`{"seed":%d,"fill":"%s"}`, seed, filler(seed, 300))))
				if err != nil {
					t.Errorf("call %d: %v", seed, err)
					continue
				}
				body, err := io.ReadAll(resp.Body)
				want := fmt.Sprintf(
					`{"jsonrpc":"2.0","id":%d,"result":{"resultType":"complete","content":[{"type":"text","text":"%s"}]}}`, seed,
					filler(seed, 2000+seed%4000),
				)
				if err != nil || resp.Body.Close() != nil || string(body) != want {
					t.Errorf("call %d: status %d, %d of %d bytes, %v, want the whole body", seed, resp.StatusCode, len(body), len(want), err)
				}
			}
		})
	}
	for seed := range calls {
		seeds <- seed
	}
	close(seeds)
	working.Wait()
	assertThat(t, "each call to reach the upstream once", len(u.got("tools/call")) == calls, len(u.got("tools/call")))
}
