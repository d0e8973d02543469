package gateway

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/api/auditrecord"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/node/gateway/ledger"
	"github.com/sallyport-gateway/sallyport/node/gateway/prefix"
	"github.com/sallyport-gateway/sallyport/node/identity"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func threeVoters() []string { return []string{"voter eu", "voter eu", "voter eu"} }

// eachStatefulClient runs a test for a client of each era at /mcp and at /mcp/u, which has selected the project "staging" through the
// first node.
func eachStatefulClient(t *testing.T, descriptions []string, test func(*testing.T, *nodes, caller)) {
	for _, era := range []string{"modern", "legacy"} {
		for _, upstream := range []string{"", "u"} {
			t.Run(era+" at mcp "+upstream, func(t *testing.T) {
				withNodes(t, descriptions, func(t *testing.T, n *nodes) {
					c := n.agent(upstream)
					if era == "legacy" {
						c = c.initialize()
					}
					c.use("staging").is("project staging.")
					test(t, n, c)
				})
			})
		}
	}
}

// withEditor runs a test for a legacy client of /mcp, which has selected the project "staging" through the first node.
func withEditor(t *testing.T, descriptions []string, test func(*testing.T, *nodes, caller)) {
	withNodes(t, descriptions, func(t *testing.T, n *nodes) {
		c := n.agent("").initialize()
		c.use("staging").is("project staging.")
		test(t, n, c)
	})
}

func (n *node) toolCalls() int { return len(n.recorded(auditrecord.KindUse, "tools/call")) }

func (c *nodes) wantSelected(want ...string) {
	c.t.Helper()
	var got []string
	for i := range c.db.count("initialize") {
		if session := fmt.Sprint(i + 1); c.db.knows(session) && c.db.projects[session] != "" {
			got = append(got, c.db.projects[session])
		}
	}
	if strings.Join(got, " ") != strings.Join(want, " ") {
		c.t.Errorf("the server has sessions with the projects %q, want %q", got, want)
	}
}

func TestSessionFollowsItsClientToNodesThatHaveNotSeenItsRecord(t *testing.T) {
	eachStatefulClient(t, threeVoters(), func(t *testing.T, n *nodes, c caller) {
		c.through(n.all[1]).call("which").is("project staging.")
		uri := "x://project"
		if c.upstream == "" {
			uri = prefix.URI("u", uri)
		}
		c.through(n.all[2]).ask("resources/read", `"uri":"`+uri+`"`).is("project staging.")
		settle()
		writes := n.ledgerWrites.Load()
		for _, node := range n.all {
			c.through(node).call("which").is("project staging.")
		}
		settle()
		if more := n.ledgerWrites.Load() - writes; writes > 1 || more > 0 {
			t.Errorf("the first call caused %d writes and the others %d, want at most 1 and none", writes, more)
		}
		if open := n.db.openSessions(); open > 2 {
			t.Errorf("the server has %d sessions, want the client's and at most one for lists", open)
		}
	})
}

func TestSessionOutlastsARollingRestartAndAKilledHolder(t *testing.T) {
	eachStatefulClient(t, threeVoters(), func(_ *testing.T, n *nodes, c caller) {
		for i, node := range n.all {
			node.shutDown()
			c.through(n.all[(i+1)%3]).call("which").is("project staging.")
			node.start()
		}
		settle()
		n.all[0].kill()
		n.all[0].start()
		c.through(n.all[0]).call("which").is("project staging.")
		n.all[0].kill()
		c.through(n.all[2]).call("which").is("project staging.")
	})
}

func TestListTakesTheSessionOverFromAHolderThatDiesUnderAnOpenConnection(t *testing.T) {
	eachStatefulClient(t, threeVoters(), func(t *testing.T, n *nodes, c caller) {
		settle()
		n.all[0].kill()
		n.all[0].isSilent.Store(true)
		c = c.through(n.all[1])
		if got := c.ask("tools/list", "").whole(); strings.Contains(got, "did not respond") {
			t.Errorf("got %s, want a complete list", got)
		}
		c.call("which").is("project staging.")
	})
}

func TestEachTokenHasItsOwnSessionWhichOutlastsARotation(t *testing.T) {
	withNodes(t, threeVoters(), func(t *testing.T, n *nodes) {
		first := n.agent("")
		second := n.token("A", "")
		first.use("a").is("project a.")
		second.use("b").is("project b.")
		for _, id := range []string{"rotated", "rotated-again"} {
			token, hash, err := crypto.NewToken(crypto.GatewayToken)
			if err != nil {
				t.Fatal(err)
			}
			n.apply(&raftfsm.RotateGatewayToken{Old: first.tokenID, ID: id, Hash: hash})
			first.token, first.tokenID = token.ExposeString(), id
			first.through(n.all[1]).call("which").is("project a.")
		}
		second.through(n.all[1]).call("which").is("project b.")
	})
}

func TestEndOfTheClientsSessionEndsTheServersAtAnyNode(t *testing.T) {
	for name, before := range map[string]func(holder *node){
		"the holder is alive":   func(*node) {},
		"the holder is dead":    func(holder *node) { holder.kill() },
		"the holder has forgot": func(holder *node) { holder.kill(); holder.start() },
	} {
		t.Run(name, func(t *testing.T) {
			withEditor(t, threeVoters(), func(t *testing.T, n *nodes, c caller) {
				before(n.all[0])
				end := c.through(n.all[1]).send(http.MethodDelete, "", http.Header{})
				end.whole()
				end.wantsStatus(http.StatusNoContent)
				settle()
				n.wantSelected()
				if left := raftfsm.Count[raftfsm.ServerSession](n.Read()); left > 0 {
					t.Errorf("%d records are left, want none", left)
				}
			})
		})
	}
}

func TestClientsStreamHearsTheSessionThatAnotherNodeHolds(t *testing.T) {
	withNodes(t, threeVoters(), func(_ *testing.T, n *nodes) {
		c := n.agent("").initialize()
		stream := c.through(n.all[1]).listen()
		c.use("staging").is("project staging.")
		const log = `"method":"notifications/message","params":{"level":"error","data":"%s"}`
		settle()
		n.db.send("", fmt.Sprintf(log, "before"))
		stream.wants("before")

		n.all[0].shutDown()
		time.Sleep(10 * time.Second)
		n.db.send("", fmt.Sprintf(log, "after"))
		stream.wants("after")
		c.through(n.all[2]).call("which").is("project staging.")
	})
}

func TestSessionIsTakenOverWhereForwardingWouldDoHarm(t *testing.T) {
	t.Run("the holder is an edge of another region", func(t *testing.T) {
		withEditor(t, []string{"edge eu", "edge us"}, func(t *testing.T, n *nodes, c caller) {
			settle()
			c.through(n.all[1]).call("which").is("project staging.")
			settle()
			if got := n.all[0].toolCalls(); got != 1 {
				t.Errorf("the first edge has served %d calls, want only the one that its own client made", got)
			}
			n.wantSelected("staging")
			if streams := n.db.openStreams(); streams != 2 {
				t.Errorf("the server has %d streams, want one for lists and the new holder's", streams)
			}
		})
	})
	t.Run("a policy reads the address that an edge has seen", func(t *testing.T) {
		withEditor(t, []string{"voter eu", "edge eu"}, func(_ *testing.T, n *nodes, c caller) {
			n.policy("office", `forbid (principal, action == Action::"tools/call", resource) unless { context has network };`)
			settle()
			c.through(n.all[1]).call("which").is("project staging.")
		})
	})
}

func TestSessionsThatBeganOnBothSidesOfAPartitionCountAsLost(t *testing.T) {
	withNodes(t, threeVoters(), func(_ *testing.T, n *nodes) {
		c := n.agent("").initialize()
		n.all[0].isCutOff.Store(true)
		c.use("staging").is("project staging.")
		c.call("which").is("project staging.")
		c.through(n.all[1]).use("testing").is("project testing.")
		n.all[0].isCutOff.Store(false)
		settle()
		c.through(n.all[1]).call("which").is(lossReport)
		settle()
		c.through(n.all[2]).call("which").is("project production.")
		time.Sleep(15 * time.Second)
		n.wantSelected()
	})
}

func TestSessionThatBeganWithoutALeaderIsRecordedLater(t *testing.T) {
	withNodes(t, []string{"edge eu", "edge eu"}, func(_ *testing.T, n *nodes) {
		c := n.agent("").initialize()
		n.all[0].isCutOff.Store(true)
		c.use("staging").is("project staging.")
		time.Sleep(time.Minute)
		n.all[0].isCutOff.Store(false)
		settle()
		n.all[0].kill()
		c.through(n.all[1]).call("which").is("project staging.")
	})
}

func TestFloodOfSessionsIsPinnedInsteadOfWritten(t *testing.T) {
	withNodes(t, threeVoters(), func(t *testing.T, n *nodes) {
		agent := n.agent("")
		var c caller
		for i := range 100 {
			c = agent.initialize()
			c.use(fmt.Sprint(i)).is(fmt.Sprintf("project %d.", i))
		}
		c.through(n.all[1]).call("which").is("project 99.")
		if settle(); n.ledgerWrites.Load() > 62 {
			t.Errorf("100 sessions caused %d writes, want about 60", n.ledgerWrites.Load())
		}
		n.all[0].kill()
		c.through(n.all[1]).call("which").is(lossReport)
		settle()
		c.through(n.all[1]).use("again").is("project again.")
		n.all[0].start()
		c.through(n.all[0]).call("which").is("project again.")
	})
}

func TestPinnedClientOfARestartedNodeIsToldOfTheLoss(t *testing.T) {
	withNodes(t, threeVoters(), func(_ *testing.T, n *nodes) {
		agent := n.agent("")
		var c caller
		for range 70 {
			c = agent.initialize()
		}
		c.use("staging").is("project staging.")
		n.all[0].shutDown()
		n.all[0].start()
		n.wantSelected()
		c.through(n.all[1]).call("which").is(lossReport)
	})
}

func TestStreamDoesNotTakeTheSessionFromAHolderThatItMayNotReach(t *testing.T) {
	withEditor(t, []string{"edge eu", "edge us"}, func(t *testing.T, n *nodes, c caller) {
		settle()
		c.through(n.all[1]).listen().wantsStatus(http.StatusOK)
		for range 3 {
			time.Sleep(10 * time.Second)
			c.call("which").is("project staging.")
		}
		if writes := n.ledgerWrites.Load(); writes != 1 {
			t.Errorf("the session caused %d writes, want only the first", writes)
		}
	})
}

func TestCallThatEndsAfterItsSessionHasLeftAndReturnedLeavesItOpen(t *testing.T) {
	withEditor(t, []string{"edge eu", "edge us"}, func(_ *testing.T, n *nodes, c caller) {
		running := c.call("waiting")
		for _, node := range []*node{n.all[1], n.all[0]} {
			settle()
			c.through(node).call("which").is("project staging.")
		}
		n.db.send("running", "done")
		running.is("done")
		settle()
		c.call("which").is("project staging.")
	})
}

func TestSessionThatIsOpenWhenRecordingBeginsIsRecordedAtItsNextCall(t *testing.T) {
	withNodes(t, threeVoters(), func(_ *testing.T, n *nodes) {
		n.declareNoSessionState()
		c := n.agent("").initialize()
		c.use("staging").is("project staging.")
		n.edit(func(u *raftfsm.Upstream) { u.NoSessionState = false })
		settle()
		c.call("which").is("project staging.")
		c.through(n.all[1]).call("which").is("project staging.")
	})
}

func TestScriptKeepsItsSessionAfterALongCall(t *testing.T) {
	withNodes(t, threeVoters(), func(_ *testing.T, n *nodes) {
		n.apply(&raftfsm.PutAgent{Agent: raftfsm.Agent{Name: "Job", Roles: []string{"r"}}})
		script := n.token("Job", "")
		script.use("staging").is("project staging.")
		running := script.call("waiting")
		time.Sleep(15 * time.Minute)
		n.db.send("running", "done")
		running.is("done")
		time.Sleep(time.Minute)
		script.call("which").is("project staging.")
	})
}

func TestEdgeWritesOnlyTheRecordsOfCallersWhoseTokensItHas(t *testing.T) {
	withEditor(t, []string{"edge eu", "edge us"}, func(t *testing.T, n *nodes, victim caller) {
		n.upstream("other", &server{})
		n.apply(&raftfsm.PutAgent{Agent: raftfsm.Agent{Name: "B", Roles: []string{"r"}}})
		stranger := n.token("B", "")
		var record raftfsm.ServerSession
		for stored := range raftfsm.All[raftfsm.ServerSession](n.Read()) {
			record = *stored
		}
		tokenOf := func(c caller, path string) *identity.ForwardedToken {
			return new(identity.NewForwardedToken(http.Header{"Authorization": {"Bearer " + c.token}}, path))
		}
		asStranger, atOther := record, record
		asStranger.Agent = "B"
		atOther.Upstream = "other"
		write := func(w ledger.Write) ledger.Result {
			reply, err := n.writeLedger(t.Context(), "n1", ledger.Request{Writes: []ledger.Write{w}})
			if err != nil {
				t.Fatal(err)
			}
			return reply.Results[0]
		}
		for name, w := range map[string]ledger.Write{
			"without a token":                  {Record: record},
			"with another caller's token":      {Record: record, Token: tokenOf(stranger, "/mcp")},
			"in another caller's name":         {Record: asStranger, Token: tokenOf(stranger, "/mcp")},
			"with a token for another server":  {Record: record, Token: tokenOf(victim, "/mcp/other")},
			"under the name of another server": {Record: atOther, Token: tokenOf(victim, "/mcp")},
		} {
			if got := write(w); !got.IsRefused || got.Present.Holder != "n0" {
				t.Errorf("a write %s is refused: %t, and leaves the holder %s; want it refused", name, got.IsRefused, got.Present.Holder)
			}
		}
		if got := write(ledger.Write{Record: record, Token: tokenOf(victim, "/mcp")}).Present; got.Holder != "n1" || got.Region != "us" {
			t.Errorf("with the caller's token, the holder is %s and the session sealed for %s, want n1 and us", got.Holder, got.Region)
		}
	})
}

func TestFormerHolderFreesTheStreamOfASessionThatHasATask(t *testing.T) {
	withEditor(t, []string{"edge eu", "edge us"}, func(t *testing.T, n *nodes, c caller) {
		serveDatabase := n.db.intercept
		n.db.intercept = func(w http.ResponseWriter, r *http.Request, m serverMessage) bool {
			return beginTasks(w, r, m) || serveDatabase(w, r, m)
		}
		task := c.beginTask()
		settle()
		c.through(n.all[1]).ask("tasks/get", task).is("session 2:")
		c.through(n.all[1]).call("which").is("project staging.")
		settle()
		if streams := n.db.openStreams(); streams != 2 {
			t.Errorf("the server has %d streams, want one for lists and the new holder's", streams)
		}
	})
}

func TestListThatAnEdgeRepeatsAtAVoterLeavesTheSessionAtTheEdge(t *testing.T) {
	withNodes(t, []string{"edge eu", "voter eu"}, func(t *testing.T, n *nodes) {
		c := n.agent("u")
		c.use("staging").is("project staging.")
		settle()
		body, header := c.request("1", "tools/list", "")
		resp, err := n.all[0].process.Load().RoundTrip("n1", c.httpRequest(t.Context(), http.MethodPost, body, header))
		if err != nil || resp.StatusCode != http.StatusOK {
			t.Fatalf("the list has failed: %v, %v", resp, err)
		}
		defer resp.Body.Close()
		if settle(); n.ledgerWrites.Load() != 1 {
			t.Errorf("the session caused %d writes, want only the first", n.ledgerWrites.Load())
		}
	})
}

func TestSubscriptionReachesTheClientsStreamWhereverTheSessionIsHeld(t *testing.T) {
	withNodes(t, threeVoters(), func(_ *testing.T, n *nodes) {
		c := n.agent("").initialize()
		stream := c.listen()
		c.through(n.all[1]).ask("resources/subscribe", `"uri":"`+prefix.URI("u", "x://a")+`"`).is(`"result"`)
		c.through(n.all[2]).use("staging").is("project staging.")
		time.Sleep(time.Second)
		stream.read()
		n.db.send("", `"method":"notifications/resources/updated","params":{"uri":"x://a"}`)
		stream.wants("resources/updated")
	})
}

func TestNodeThatStopsHandsOverTheSessionsWhoseServerPings(t *testing.T) {
	withEditor(t, []string{"voter eu", "voter eu", "edge eu", "edge eu"}, func(t *testing.T, n *nodes, c caller) {
		n.all[2].isSilent.Store(true)
		n.all[3].isSilent.Store(true)
		serveDatabase := n.db.intercept
		n.db.intercept = func(w http.ResponseWriter, r *http.Request, m serverMessage) bool {
			if r.Method == http.MethodGet && n.db.openStreams() > 1 { // the first stream is that for lists
				w.WriteHeader(http.StatusConflict)
				return true
			}
			return serveDatabase(w, r, m)
		}
		n.db.send("2", `"id":"first","method":"ping"`)
		settle()
		n.all[0].shutDown()
		n.db.send("2", `"id":"second","method":"ping"`)
		time.Sleep(100 * time.Millisecond)
		if answers := n.db.responses(); !strings.Contains(answers, `"second"`) {
			t.Errorf("the server has got %s, want an answer to the ping that followed the stop", answers)
		}
		c.through(n.all[1]).call("which").is("project staging.")
	})
}
