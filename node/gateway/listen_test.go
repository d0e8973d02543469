package gateway

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const toolsChanged = `"method":"notifications/tools/list_changed"`

// relistenDelay is how long the gateway waits before it reopens a broken notification stream to an upstream, for clients at /mcp.
const relistenDelay = 5 * time.Second

func updated(uri string) string {
	return `"method":"notifications/resources/updated","params":{"uri":"` + uri + `"}`
}

func TestResourceSubscriptionsAreSubjectToPolicies(t *testing.T) {
	eachWay(t, func(t *testing.T, s *server, c caller) {
		open, secret := "x://open", "x://secret"
		if c.upstream == "" {
			open, secret = "u+"+open, "u+"+secret
		}
		var stream *received
		if c.session == "" {
			stream = c.ask("subscriptions/listen", `"notifications":{"resourceSubscriptions":["`+open+`","`+secret+`"]}`)
		} else {
			c.ask("resources/subscribe", `"uri":"`+open+`"`).wants(`"result"`)
			c.ask("resources/subscribe", `"uri":"`+secret+`"`).wants(`"result"`)
			stream = c.listen()
		}
		update := func() {
			stream.read()
			time.Sleep(relistenDelay)
			s.send("", updated("x://open"))
			s.send("", updated("x://secret"))
		}
		update()
		stream.wants(open, secret)

		c.policy("no", `forbid (principal, action, resource == Resource::"u/x://secret");`)
		update()
		// A stateless client at /mcp/u subscribed to both resources in one request. The new policy forbids that whole request, so expect no
		// update of the allowed resource here.
		if c.session == "" && c.upstream != "" {
			stream.wants("!" + secret)
			return
		}
		stream.wants(open, "!"+secret)
		if c.session != "" {
			c.ask("resources/subscribe", `"uri":"`+secret+`"`).wants(`"code":1001`)
		}
	})
}

func TestRefusedSubscriptionEndsTheStream(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		r.upstream("u", &server{modern: true})
		c := r.agent("A", "u").initialize()
		stream := c.listen()
		c.ask("resources/subscribe", `"uri":"x://refused"`)
		if stream.read(); stream.status.Load() != http.StatusOK || !stream.ended.Load() {
			t.Errorf("status %d, ended, want 200 and an ended stream: %v", stream.status.Load(), stream.ended.Load())
		}
	})
}

func TestNotificationStreamUsesTheSameUpstreamSessionAsCalls(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		s, c := r.upstream("u", &server{}), r.agent("A", "").initialize()
		stream := c.listen()
		_, session, _ := strings.Cut(c.call("t").read(), "session ")
		s.send(session[:1], toolsChanged)
		stream.wants("list_changed")
	})
}

func TestGivingAnAgentARoleSendsItAListChangedNotification(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		r.upstream("u", &server{modern: true})
		c := r.agent("A", "")
		r.apply(&raftfsm.PutAgent{Agent: raftfsm.Agent{Name: "A"}})
		stream := c.listen()
		stream.wants("!list_changed")
		r.apply(&raftfsm.PutAgent{Agent: raftfsm.Agent{Name: "A", Roles: []string{"r"}}})
		stream.wants("list_changed")
	})
}

func TestUpstreamRecoveryAfterAShortOutageTriggersAListChangedNotification(t *testing.T) {
	for _, modern := range []bool{true, false} {
		withRig(t, func(t *testing.T, r *rig) {
			s := r.upstream("u", &server{modern: modern})
			stream := r.agent("A", "").listen()
			time.Sleep(time.Minute)
			s.down.Store(true)
			s.restart()
			stream.wants("!list_changed")
			s.down.Store(false)
			time.Sleep(3 * relistenDelay)
			stream.wants("list_changed")
		})
	}
}

func TestSharedUpstreamStreamContinuesAfterTheAgentThatOpenedItIsRevoked(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		s := r.upstream("u", &server{modern: true})
		opener, other := r.agent("A", "u").listen(), r.agent("B", "u").listen()
		if got := s.count("subscriptions/listen"); got != 1 {
			t.Errorf("the upstream has %d streams for two clients, want 1", got)
		}
		other.wants("acknowledged")
		r.revoke(raftfsm.RevokeAgent, "A")
		opener.wants("revoked")
		other.wants("!list_changed", "!acknowledged", "!revoked")
		s.send("", toolsChanged)
		other.wants("list_changed")
		opener.wants("!list_changed")
		r.revoke(raftfsm.RevokeAgent, "B")
		if other.wants("revoked"); s.openStreams() != 0 {
			t.Errorf("the upstream has %d streams after the last client was revoked, want none", s.openStreams())
		}
	})
}

func TestSessionNotificationsStillArriveAfterTheLastUnsubscribe(t *testing.T) {
	withRig(t, func(_ *testing.T, r *rig) {
		s, c := r.upstream("u", &server{}), r.agent("A", "").initialize()
		stream := c.listen()
		c.ask("resources/subscribe", `"uri":"u+x://a"`).wants(`"result"`)
		c.ask("resources/unsubscribe", `"uri":"u+x://a"`).wants(`"result"`)
		s.send("", logged("afterwards"))
		stream.wants("afterwards")
	})
}
