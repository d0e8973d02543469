package gateway

import (
	"bytes"
	"maps"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
)

// subrequest sends a request of the agent "A" for the upstream "u", in the form in which another node forwards it on
// behalf of a client at /mcp.
func (r *rig) subrequest(method, params string, extra http.Header) *received {
	c := r.agentToken("A", "u")
	body, header := c.request("1", method, params)
	request, _ := http.NewRequestWithContext(r.t.Context(), http.MethodPost, "/mcp/u", strings.NewReader(body))
	request.SetPathValue("upstream", "u")
	request.Header = header
	maps.Copy(header, extra)
	header.Set(pipeline.HeaderEra, "modern")
	header.Set("Authorization", "Bearer "+c.token)
	header.Set("Content-Type", "application/json")
	header.Set("Accept", "application/json, text/event-stream")
	response := &received{t: r.t, header: http.Header{}}
	go func() {
		defer response.ended.Store(true)
		r.gateway.ServeForwarded(response, request, "")
	}()
	synctest.Wait()
	return response
}

func (r *rig) forwardedWatcher() *received {
	return r.subrequest("subscriptions/listen", `"notifications":{"toolsListChanged":true}`, http.Header{pipeline.HeaderWatcher: {"1"}})
}

// ownSession makes a call, and returns the upstream session in which it ran.
func (c caller) ownSession() string {
	_, rest, _ := strings.Cut(c.call("t").read(), "session ")
	id, _, _ := strings.Cut(rest, ":")
	return id
}

func slowToOpen(delay time.Duration) *server {
	return &server{intercept: func(_ http.ResponseWriter, r *http.Request, _ serverMessage) bool {
		if r.Method == http.MethodGet {
			time.Sleep(delay)
		}
		return false
	}}
}

func TestSubscriptionIsAcknowledgedOnlyAfterTheUpstreamStreamOpens(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		r.upstream("u", slowToOpen(500*time.Millisecond))
		c := r.agent("A", "u")
		// Declare no client capabilities, so that the subscription is the gateway's only reason to open the upstream's GET stream.
		c.capabilities = "{}"
		stream := c.listen()
		if got := stream.status.Load(); got != 0 {
			t.Errorf("got status %d before the upstream's stream was open, want no response", got)
		}
		stream.wants("acknowledged")
	})
}

func TestOtherNodesButNotClientsAreNotifiedWhenAnUpstreamStreamReopens(t *testing.T) {
	withRig(t, func(_ *testing.T, r *rig) {
		s := r.upstream("u", slowToOpen(3*time.Second))
		client, watcher := r.agent("A", "u").listen(), r.forwardedWatcher()
		watcher.wants("acknowledged")
		client.wants("acknowledged")
		// The upstream's stream opens late in the first round, and reopens in the second. Each time, the gateway must acknowledge the
		// subscription again to the watching node, but not to the client.
		for range 2 {
			time.Sleep(10 * time.Second)
			watcher.wants("acknowledged", "!list_changed")
			client.wants("!acknowledged")
			s.breakStreams()
		}
	})
}

func TestListingToolsWithANewerTokenDoesNotInterruptTheUpstreamStream(t *testing.T) {
	withRig(t, func(_ *testing.T, r *rig) {
		r.upstream("u", &server{})
		r.agent("A", "")
		r.subrequest("tools/list", "", nil).read()
		watcher := r.forwardedWatcher()
		watcher.wants("acknowledged")
		r.subrequest("tools/list", "", nil).wants("inputSchema")
		watcher.wants("!acknowledged")
	})
}

func TestNumberOfSharedUpstreamStreamsIsBoundedDespiteManyClientCapabilitySets(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		var plain atomic.Int32
		s := r.upstream("u", &server{modern: true, intercept: func(_ http.ResponseWriter, _ *http.Request, m serverMessage) bool {
			if m.Method == "subscriptions/listen" && !bytes.Contains(m.Params, []byte("elicitation")) {
				plain.Add(1)
			}
			return false
		}})
		c := r.agent("A", "u")
		for _, modes := range []string{``, `"form":{}`, `"url":{}`} {
			for _, more := range []string{``, `,"roots":{}`, `,"roots":{"listChanged":true}`, `,"sampling":{}`, `,"sampling":{"tools":{}}`} {
				c.capabilities = `{"elicitation":{` + modes + `}` + more + `}`
				c.listen().wants("acknowledged")
			}
		}
		if s.openStreams() != 9 || plain.Load() != 1 {
			t.Errorf("the upstream has %d streams, %d of them without capabilities; want 9 and 1", s.openStreams(), plain.Load())
		}
	})
}
