package gateway

import (
	"context"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestRequestOnACancelledConnectionGetsAnError(t *testing.T) {
	eachWay(t, func(t *testing.T, _ *server, c caller) {
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		c.prepare = func(r *http.Request) { *r = *r.WithContext(ctx) }
		c.call("t").wants(`"id":`, `"code":-32603`)
	})
}

func TestHTTPSuccessWithoutAJSONRPCResponseBecomesAnError(t *testing.T) {
	for _, test := range []struct {
		name              string
		status            int
		contentType, body string
		want              string
	}{
		{"accepted", http.StatusAccepted, "", "", `"code":1003`},
		{"empty JSON", http.StatusOK, "application/json", "", `"code":1003`},
		{"empty stream", http.StatusOK, "text/event-stream", "", `"code":1003`},
		{"stream that the client can resume", http.StatusOK, "text/event-stream", "id: 1\ndata:\n\n", `!"code"`},
	} {
		t.Run(test.name, func(t *testing.T) {
			withRig(t, func(_ *testing.T, r *rig) {
				r.upstream("u", &server{})
				r.edit(func(u *raftfsm.Upstream) { u.Regions = []string{"far"} })
				r.peer = func(*http.Request) (*http.Response, error) {
					header := http.Header{"Content-Type": {test.contentType}}
					return &http.Response{StatusCode: test.status, Header: header, Body: io.NopCloser(strings.NewReader(test.body))}, nil
				}
				r.agent("A", "u").call("t").wantsStatus(http.StatusOK).wants(test.want)
			})
		})
	}
}

func TestCancelledCallGetsStatus200WithoutAJSONRPCResponse(t *testing.T) {
	withRig(t, func(_ *testing.T, r *rig) {
		r.upstream("u", &server{modern: true})
		c := r.agent("A", "u").initialize()
		call := c.send(http.MethodPost, `{"jsonrpc":"2.0","id":1,"method":"tools/call","params":{"name":"slow"}}`, http.Header{})
		c.send(http.MethodPost, `{"jsonrpc":"2.0","method":"notifications/cancelled","params":{"requestId":1}}`, http.Header{}).
			wantsStatus(http.StatusAccepted)
		call.wantsStatus(http.StatusOK).wants(": cancelled", `!"id"`)
	})
}
