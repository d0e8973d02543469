package gateway

import (
	"context"
	"crypto/sha256"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const (
	opensLinks = `{"elicitation":{"url":{}}}`
	completion = "notifications/elicitation/complete"
)

func (*rig) OfferElicitation(context.Context, [sha256.Size]byte, string) bool { return false }

func (n neighbours) OfferElicitation(_ context.Context, stream [sha256.Size]byte, id string) bool {
	return slices.ContainsFunc(n.others, func(g *Gateway) bool { return g.TakeElicitation(stream, id) })
}

// forEachConfirmingClient runs a test for each kind of session-based client, under a policy that makes the user confirm
// every call of the tool "t".
func forEachConfirmingClient(t *testing.T, test func(*testing.T, *approvalDesk, caller)) {
	eachSession(t, func(t *testing.T, _ *server, c caller) {
		d := withApprovals(c.rig)
		test(t, d, d.forUser(c, opensLinks))
	})
}

func TestOnlyTheCallerIsNotifiedThatItsConfirmationIsComplete(t *testing.T) {
	for name, test := range map[string]struct {
		happen    func(*approvalDesk)
		wantReply string
	}{
		"approved":      {func(d *approvalDesk) { d.decide(true, "") }, "acme"},
		"denied":        {func(d *approvalDesk) { d.decide(false, "too much") }, "too much"},
		"expired":       {func(*approvalDesk) { time.Sleep(time.Hour + 5*time.Second) }, "/approvals/"},
		"token revoked": {func(d *approvalDesk) { d.revoke(raftfsm.RevokeToken, "lee") }, "revoked"},
	} {
		t.Run(name, func(t *testing.T) {
			forEachConfirmingClient(t, func(_ *testing.T, d *approvalDesk, c caller) {
				own := c.listen()
				otherSession := c.initialize().listen()
				id := c.call("t", largeRefund).member("elicitationId")
				own.wants("!" + completion)
				test.happen(d)
				own.wants(completion, `"elicitationId":"`+id+`"`)
				own.wants("!" + completion)
				otherSession.wants("!" + id)
				c.call("t", largeRefund).wants(test.wantReply)
			})
		})
	}
}

func TestClientWithoutAStreamGetsTheApprovalLinkInTheToolResult(t *testing.T) {
	forEachConfirmingClient(t, func(_ *testing.T, _ *approvalDesk, c caller) {
		c.call("t", largeRefund).wants(`"isError":true`, "/approvals/", "!-32042")
		c.openStream("").hangUp()
		c.call("t", largeRefund).wants(`"isError":true`, "/approvals/", "!-32042")
	})
}

func TestClientIsAskedToConfirmACallEvenIfItOpensItsStreamJustAfterCalling(t *testing.T) {
	forEachConfirmingClient(t, func(_ *testing.T, _ *approvalDesk, c caller) {
		call := c.call("t", largeRefund)
		c.listen()
		call.wants("-32042")
	})
}

func TestPendingElicitationsPerStreamAreLimited(t *testing.T) {
	forEachConfirmingClient(t, func(t *testing.T, d *approvalDesk, c caller) {
		const limit = 16
		stream := c.listen()
		for range limit {
			c.call("t", largeRefund).wants("-32042")
		}
		c.call("t", largeRefund).wants(`"isError":true`, "/approvals/")
		d.decide(true, "")
		if got := strings.Count(stream.read(), completion); got != limit {
			t.Errorf("the stream has %d completions, want %d", got, limit)
		}
	})
}

func TestStreamAtAnotherNodeAnnouncesACompletedElicitation(t *testing.T) {
	forEachConfirmingClient(t, func(_ *testing.T, d *approvalDesk, c caller) {
		stream := c.listen()
		c.moveToAnotherNode()
		id := c.call("t", largeRefund).member("elicitationId")
		d.decide(true, "")
		stream.wants(completion, id)
	})
}

func TestReopenedStreamAnnouncesAnElicitationCompletedMeanwhile(t *testing.T) {
	for name, reopen := range map[string]func(c caller, lastID string) *editorStream{
		"at the same node, without an event id": func(c caller, _ string) *editorStream { return c.openStream("") },
		"at another node": func(c caller, lastID string) *editorStream {
			c.moveToAnotherNode()
			return c.openStream(lastID)
		},
		"after a temporary failure": func(c caller, lastID string) *editorStream {
			c.moveToAnotherNode()
			c.stale.Store(true)
			lastID = lastEventID(c.openStream(lastID).wantsStatus(http.StatusOK).read())
			c.stale.Store(false)
			return c.openStream(lastID)
		},
	} {
		t.Run(name, func(t *testing.T) {
			forEachConfirmingClient(t, func(_ *testing.T, d *approvalDesk, c caller) {
				first := c.openStream("")
				id := c.call("t", largeRefund).member("elicitationId")
				lastID := lastEventID(first.read())
				first.hangUp()
				d.decide(true, "")
				// Another session that presents the same Last-Event-ID must not receive this session's notification.
				c.initialize().openStream(lastID).wants("!" + completion)
				reopen(c, lastID).wants(completion, id)
			})
		})
	}
}

func TestClientIsNotifiedWhenItsOwnUserConnectsAnAccount(t *testing.T) {
	for _, endpoint := range []string{"", "u"} {
		t.Run("at mcp "+endpoint, func(t *testing.T) {
			withRig(t, func(_ *testing.T, r *rig) {
				w := newWorld(r, scene{era: sessionServer, credential: userAccounts})
				c := caller{rig: r, token: w.users["bob"].token, upstream: endpoint, capabilities: opensLinks}.initialize()
				stream := c.listen()

				abandoned := c.call("connect_u").member("elicitationId")
				time.Sleep(10*time.Minute + 5*time.Second)
				stream.wants(completion, `"elicitationId":"`+abandoned+`"`)

				id := c.call("connect_u").member("elicitationId")
				w.connectAccount(w.users["ann"])
				stream.wants("!" + completion)
				w.connectAccount(w.users["bob"])
				stream.wants(completion, `"elicitationId":"`+id+`"`)
				c.call("connect_u").wants("The account is connected")
			})
		})
	}
}
