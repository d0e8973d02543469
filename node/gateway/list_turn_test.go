package gateway

import (
	"net/http"
	"net/http/httptest"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// askWithoutReading lists the tools for a client that never reads the body. It returns when the response has begun.
func (r *rig) askWithoutReading(c caller) *http.Response {
	body, header := c.request("1", "tools/list", "")
	header.Set("Authorization", "Bearer "+c.token)
	header.Set("Content-Type", "application/json")
	request := httptest.NewRequestWithContext(r.t.Context(), http.MethodPost, "/mcp", strings.NewReader(body))
	request.Header = header
	return roundTrip(r.gateway, request)
}

func TestOnlyLargePagesWaitAndOnlyOnABusyNode(t *testing.T) {
	for name, test := range map[string]struct {
		size          int
		isBusy, waits bool
	}{
		"large and busy": {300_000, true, true},
		"large and idle": {300_000, false, false},
		"small and busy": {3_000, true, false},
	} {
		t.Run(name, func(t *testing.T) {
			withRig(t, func(t *testing.T, r *rig) {
				r.config.IsBusy = func() bool { return test.isBusy }
				r.gateway.Close()
				r.gateway = New(r.config)
				description := `"description":"` + strings.Repeat("x", test.size) + `"`
				r.upstream("u", listing(true, func(*http.Request, int32) string { return tool("t", description) }))
				c, began := r.agent("A", ""), time.Now()
				for range runtime.GOMAXPROCS(0) + 2 {
					resp := r.askWithoutReading(c)
					defer resp.Body.Close()
					if resp.StatusCode != http.StatusOK {
						t.Fatalf("got status %d, want 200", resp.StatusCode)
					}
					synctest.Wait()
				}
				if took := time.Since(began); (took > time.Second) != test.waits {
					t.Errorf("the last page began after %s, want a wait: %t", took, test.waits)
				}
			})
		})
	}
}
