package upstream

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func newOwnSession(c *Client) *Session {
	s := c.newSession(pipeline.Identity{Caller: "A", ClientSession: "a"}, new(pipeline.Client), raftfsm.AccountMark{})
	s.id = "1"
	return s
}

func TestQueuedNotificationsAreBoundedAndExpire(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, body := new(Client), make([]byte, maxNoticeBytes)
		for range 1000 {
			newOwnSession(c).router.routeNotice(&mcp.Message{Method: methodLog}, body)
		}
		held := c.noticeBytes.Load()
		time.Sleep(maxNoticeAge + time.Second)
		if left := c.noticeBytes.Load(); held == 0 || held > maxTotalNoticeBytes+maxNoticeBytes || left != 0 {
			t.Errorf("the sessions held %d bytes and later %d, want about %d and later none", held, left, maxTotalNoticeBytes)
		}
	})
}

func TestUpstreamsCancellationIsDeliveredAfterTheRequestThatItCancels(t *testing.T) {
	r, call := &newOwnSession(new(Client)).router, newOutlet(true)
	call.requests = []*upstreamRequest{{id: jsontext.Value("7")}}
	r.routeNotice(&mcp.Message{Method: methodCancelled, CancelID: jsontext.Value("7")}, []byte("cancelled"))
	if got := r.takeNotices(&call); len(got) != 0 {
		t.Errorf("the call took %d notices before the request, want none", len(got))
	}
	r.take(&call)
	if got := r.takeNotices(&call); len(got) != 1 {
		t.Errorf("the call took %d notices after the request, want the cancellation", len(got))
	}
}
