package gateway

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestLossIsReportedOnceAndTheClientGoesOn(t *testing.T) {
	causes := map[string]func(*nodes){
		"the server restarts": func(n *nodes) { n.db.restart() },
		"the server restarts while the holder is down": func(n *nodes) {
			n.all[0].kill()
			n.db.restart()
		},
		"the key is replaced": func(n *nodes) {
			n.storeCredential()
			settle()
		},
	}
	for name, cause := range causes {
		t.Run(name, func(t *testing.T) {
			eachStatefulClient(t, threeVoters(), func(t *testing.T, n *nodes, c caller) {
				settle()
				cause(n)
				c.through(n.all[1]).ask("tools/list", "").is(`"tools"`) // does not use the report up
				c.through(n.all[1]).call("which").is(lossReport)
				c.through(n.all[2]).call("which").is("project production.")
				settle()
				c.through(n.all[1]).use("testing").is("project testing.")
				c.through(n.all[2]).call("which").is("project testing.")
			})
		})
	}
}

func TestCallsThatWereSentBesideAReportedOneAreRefusedToo(t *testing.T) {
	eachStatefulClient(t, threeVoters(), func(t *testing.T, n *nodes, c caller) {
		n.db.restart()
		report := c.call("which").whole()
		if !strings.Contains(report, lossReport) || !strings.Contains(report, `"isError":true`) || !strings.Contains(report, `"code":1003`) {
			t.Errorf("received %q, want a failed tool result with the code 1003", report)
		}
		c.through(n.all[1]).use("a").is(lossReport)
		c.use("a").is("project a.")
		c.use("b").is(lossReport)
		time.Sleep(time.Second)
		c.use("c").is("project c.")
	})
}

func TestSessionInWhichNoToolHasRunIsReplacedSilently(t *testing.T) {
	withNodes(t, threeVoters(), func(_ *testing.T, n *nodes) {
		c := n.agent("u")
		c.ask("resources/read", `"uri":"x://project"`).is("project production.")
		n.db.restart()
		c.use("staging").is("project staging.")
	})
}

func TestServerWithoutSessionStateGetsNoRecordsAndNoReports(t *testing.T) {
	withNodes(t, threeVoters(), func(t *testing.T, n *nodes) {
		n.declareNoSessionState()
		c := n.agent("").initialize()
		c.use("staging").is("project staging.")
		n.db.restart()
		c.call("which").is("project production.")
		c.through(n.all[1]).call("which").is("project production.")
		if settle(); n.ledgerWrites.Load() > 0 {
			t.Errorf("the calls caused %d writes, want none", n.ledgerWrites.Load())
		}
	})
}

func TestServerThatHasDroppedSessionsReportsTheLoss(t *testing.T) {
	withEditor(t, threeVoters(), func(_ *testing.T, n *nodes, c caller) {
		n.db.restart()
		settle()
		n.db.mu.Lock()
		n.db.modern = true
		n.db.mu.Unlock()
		time.Sleep(time.Hour)
		c.call("which").is(lossReport)
		c.call("which").is("project production.")
	})
}

func TestExpiryIsReportedExceptToScripts(t *testing.T) {
	withEditor(t, threeVoters(), func(t *testing.T, n *nodes, editor caller) {
		modern := n.token("A", "")
		n.apply(&raftfsm.PutAgent{Agent: raftfsm.Agent{Name: "Job", Roles: []string{"r"}}})
		script := n.token("Job", "")
		modern.use("modern").is("project modern.")
		script.use("script").is("project script.")
		stream := editor.through(n.all[1]).listen().wantsStatus(http.StatusOK)

		time.Sleep(time.Hour)
		n.wantSelected("staging", "modern")
		script.through(n.all[1]).call("which").is("project production.")
		time.Sleep(time.Hour + time.Minute)
		n.wantSelected()
		if open := n.db.openSessions(); open > 1 {
			t.Errorf("the server has %d sessions, want only the one for lists", open)
		}
		editor.through(n.all[2]).call("which").is(lossReport)
		modern.through(n.all[2]).call("which").is(lossReport)
		if stream.ended.Load() {
			t.Error("the client's stream has ended with the session at the server")
		}
	})
}
