package gateway

import (
	"context"
	"net/http"
	"net/http/httptest"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sallyport-gateway/sallyport/raftfsm"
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

// stallPages declares the upstream u with one tool of a size, and gives every turn for a page to a client that does not read.
func (r *rig) stallPages(size int, isBusy bool) {
	r.config.IsBusy = func() bool { return isBusy }
	r.gateway.Close()
	r.gateway = New(r.config)
	description := `"description":"` + strings.Repeat("x", size) + `"`
	r.upstream("u", listing(true, func(*http.Request, int32) string { return tool("t", description) }))
	r.storeCredential()
	c := r.agent("Stalled", "")
	for range max(runtime.GOMAXPROCS(0)/2, 1) {
		resp := r.askWithoutReading(c)
		context.AfterFunc(r.t.Context(), func() { resp.Body.Close() })
	}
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
				r.stallPages(test.size, test.isBusy)
				began := time.Now()
				resp := r.askWithoutReading(r.agent("A", ""))
				defer resp.Body.Close()
				took := time.Since(began)
				if hasWaited := took > 100*time.Millisecond; resp.StatusCode != http.StatusOK || hasWaited != test.waits || took > time.Second {
					t.Errorf("got status %d after %s, want 200 within a second, and a wait: %t", resp.StatusCode, took, test.waits)
				}
			})
		})
	}
}

func TestPageFollowsAChangeWhileItWaits(t *testing.T) {
	for name, change := range map[string]func(*rig){
		"none":       func(*rig) {},
		"policy":     func(r *rig) { r.policy("hide", `forbid (principal, action, resource == Tool::"u/t");`) },
		"credential": func(r *rig) { r.revoke(raftfsm.RevokeCredential, raftfsm.CredentialID("u", raftfsm.SubjectGateway)) },
	} {
		t.Run(name, func(t *testing.T) {
			withRig(t, func(t *testing.T, r *rig) {
				r.stallPages(300_000, true)
				list := r.agent("A", "").ask("tools/list", "")
				synctest.Wait()
				change(r)
				time.Sleep(time.Second)
				if got, want := list.read(), name == "none"; strings.Contains(got, "u__t") != want || !strings.Contains(got, `"tools"`) {
					t.Errorf("got %.300s, want a list, with the tool: %t", got, want)
				}
			})
		})
	}
}
