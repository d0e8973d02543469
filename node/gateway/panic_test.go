package gateway

import (
	"bytes"
	"context"
	"net/http"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/sallyport-gateway/sallyport/api/auditrecord"
	"github.com/sallyport-gateway/sallyport/raftfsm"
	"github.com/sallyport-gateway/sallyport/transport"
)

// panickingTransport panics after the first tool call has been sent, to simulate a bug in the code that reads the response.
type panickingTransport struct {
	*rig
	hasPanicked atomic.Bool
}

func (p *panickingTransport) Do(ctx context.Context, u *raftfsm.Upstream, call *transport.Call) (*http.Response, error) {
	resp, err := p.rig.Do(ctx, u, call)
	if err == nil && bytes.Contains(call.Body.Bytes(), []byte("tools/call")) && !p.hasPanicked.Swap(true) {
		_ = resp.Body.Close()
		panic("injected")
	}
	return resp, err
}

func TestCallThatPanicsIsAnsweredAndAudited(t *testing.T) {
	eachEra(t, func(t *testing.T, r *rig, modern bool) {
		r.config.Transport = &panickingTransport{rig: r}
		r.reconfigure()
		r.upstream("u", &server{modern: modern})
		c := r.agent("A", "")
		c.call("t").wants(`"code":-32603`, "a bug in Sallyport", "may have run", "!injected")
		synctest.Wait()
		if got := r.recorded(auditrecord.KindOutcome, "tools/call"); len(got) != 1 || got[0].Code != "-32603" {
			t.Errorf("the outcomes are %+v, want one with the code -32603", got)
		}
		c.call("t").wants(`"result"`, "!a bug")
	})
}
