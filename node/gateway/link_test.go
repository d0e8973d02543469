package gateway

import (
	"strings"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/api/auditrecord"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func (*rig) ReportDecline(string) {}

func (n neighbours) ReportDecline(credential string) {
	for _, g := range n.others {
		g.NoteDecline(credential)
	}
}

// withUnconnectedUser runs a test at /mcp and at /mcp/u, with the stateless client of a user who has no account at the upstream.
func withUnconnectedUser(t *testing.T, test func(*testing.T, *world, caller)) {
	for _, endpoint := range []string{"", "u"} {
		t.Run("at mcp "+endpoint, func(t *testing.T) {
			withRig(t, func(t *testing.T, r *rig) {
				w := newWorld(r, scene{era: sessionServer, credential: userAccounts})
				test(t, w, caller{rig: r, token: w.users["bob"].token, upstream: endpoint, capabilities: opensLinks})
			})
		})
	}
}

func TestCallsThatEndInALinkAreRecordedAtABoundedRate(t *testing.T) {
	withUnconnectedUser(t, func(t *testing.T, w *world, c caller) {
		c.ask("tools/list", "").wants("connect_u")
		if lists := c.recorded(auditrecord.KindUse, "tools/list"); len(lists) > 0 {
			t.Errorf("the list has the records %+v, want none", lists)
		}
		c.call("connect_u").wants("/connect/u")
		const calls = 400
		for range calls - 1 {
			c.call("kept")
		}
		records, counted := c.recorded(auditrecord.KindUse, "tools/call"), uint64(0)
		for _, r := range append(records, c.config.Denials.Sweep(time.Now().Add(time.Minute))...) {
			counted += r.DenialCount()
		}
		if len(records) > 230 || counted != calls {
			t.Fatalf("%d records count %d calls, want at most 230 that count %d", len(records), counted, calls)
		}
		r := records[1]
		if !r.EndedInLink() || r.User != "corp#bob" || r.Upstream != "u" || r.Item != "kept" || strings.Contains(r.Reason, "//") {
			t.Errorf("the record is %+v, want bob's call of u/kept, with the cause but not the link", r)
		}

		// The flood hides neither the links to another server, nor other denials.
		other, _ := w.Read().Upstream("u")
		c.apply(&raftfsm.PutUpstream{Upstream: raftfsm.Upstream{Name: "v", URL: other.URL, Grant: other.Grant}})
		c.upstream = ""
		c.ask("tools/call", `"name":"v__t"`)
		c.ask("tools/call", `"name":"nowhere__t"`)
		if got := len(c.recorded(auditrecord.KindUse, "tools/call")) - len(records); got != 2 {
			t.Errorf("two further calls have %d records, want 2", got)
		}
	})
}

func TestLinkToSignInIsRecordedWithItsCause(t *testing.T) {
	withUnconnectedUser(t, func(t *testing.T, _ *world, c caller) {
		c.edit(func(u *raftfsm.Upstream) { u.Grant = raftfsm.GrantTokenExchange })
		c.call("kept").wants("has to sign in")
		const want = "the user has to sign in again to use u, because the gateway has no tokens from the last sign-in"
		if records := c.recorded(auditrecord.KindUse, "tools/call"); len(records) != 1 || records[0].Reason != want {
			t.Errorf("the records are %+v, want one with the reason %q", records, want)
		}
	})
}

func TestUserWhoDeclinesInTheEditorIsNotPromptedAgain(t *testing.T) {
	withUnconnectedUser(t, func(t *testing.T, _ *world, c caller) {
		for _, action := range []string{"decline", "cancel"} {
			c.call("kept").wants("input_required")
			c.call("kept", `"inputResponses":{"sallyport-connect":{"action":"`+action+`"}}`).
				wants(`"isError":true`, "was declined", "!input_required")
		}
		if r := c.recorded(auditrecord.KindUse, "tools/call")[1]; !strings.HasSuffix(r.Reason, "the link was declined") {
			t.Errorf("the reason is %q, want it to name the decline", r.Reason)
		}
	})
}

func TestDeclineAtAnotherNodeEndsAWaitingCall(t *testing.T) {
	withUnconnectedUser(t, func(_ *testing.T, w *world, c caller) {
		call := c.call("kept", `"inputResponses":{"sallyport-connect":{"action":"accept"}}`)
		c.moveToAnotherNode()
		c.gateway.Decline(w.users["ann"].credentialID())
		call.wants("!result")
		c.gateway.Decline(w.users["bob"].credentialID())
		call.wants(`"isError":true`, "was declined")
	})
}

func TestDeclineAtAnotherNodeCompletesTheElicitationOnce(t *testing.T) {
	withUnconnectedUser(t, func(_ *testing.T, w *world, c caller) {
		c = c.initialize()
		stream := c.listen()
		id := c.call("kept").member("elicitationId")
		c.moveToAnotherNode()
		c.gateway.Decline(w.users["ann"].credentialID())
		stream.wants("!" + completion)
		c.gateway.Decline(w.users["bob"].credentialID())
		stream.wants(completion, id)
		c.call("kept").wants(`"isError":true`, "was declined", "/connect/u", "!-32042")

		time.Sleep(time.Minute)
		c.call("kept").wants("-32042")
		stream.wants("!" + completion)
	})
}
