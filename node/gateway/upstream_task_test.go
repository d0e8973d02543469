package gateway

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// beginTasks gives every task the same id, as a server does that counts in each session. Requests about a task echo their session.
func beginTasks(w http.ResponseWriter, _ *http.Request, m serverMessage) bool {
	isTask := strings.Contains(string(m.Params), `"task":`)
	if isTask {
		new(server).reply(w, m, `"task":{"taskId":"1","status":"working"}`)
	}
	return isTask
}

// beginTask returns the params of a request about the new task.
func (c caller) beginTask() string {
	c.t.Helper()
	return `"taskId":"` + c.call("t", `"task":{}`).member("taskId") + `"`
}

func TestTaskStaysInItsSessionAfterItsKeyIsReplaced(t *testing.T) {
	inEachLegacySession(t, beginTasks, func(t *testing.T, _ *server, c caller) {
		tasks := map[string]string{}
		for range 3 {
			tasks[c.upstreamSession()] = c.beginTask()
			c.replaceKey()
		}
		time.Sleep(2 * time.Minute)
		for session, task := range tasks {
			for _, method := range []string{"tasks/get", "tasks/result", "tasks/cancel"} {
				c.ask(method, task).wants("session " + session + ":")
			}
			if now := c.upstreamSession(); tasks[now] != "" {
				t.Errorf("a new call ran in the old session %s", now)
			}
		}
	})
}

func TestSessionThatIsKeptForATaskEnds(t *testing.T) {
	for name, end := range map[string]func(c caller, task string){
		"the result is fetched": func(c caller, task string) {
			c.ask("tasks/result", task).read()
			time.Sleep(90 * time.Second)
		},
		"the client is idle":   func(caller, string) { time.Sleep(121 * time.Minute) },
		"the client leaves":    func(c caller, _ string) { c.send(http.MethodDelete, "", http.Header{}) },
		"the agent is revoked": func(c caller, _ string) { c.revoke(raftfsm.RevokeAgent, "A") },
	} {
		t.Run(name, func(t *testing.T) {
			withRig(t, func(t *testing.T, r *rig) {
				s := r.upstream("u", &server{intercept: beginTasks})
				r.replaceKey()
				c := r.agent("A", "").initialize()
				old, task := c.upstreamSession(), c.beginTask()
				r.replaceKey()
				for range 3 { // polling keeps the session beyond the idle limit
					time.Sleep(45 * time.Minute)
					c.token = r.agentToken("A", "").token
					c.ask("tasks/get", task).wants("session " + old + ":")
				}
				end(c, task)
				time.Sleep(3 * time.Second)
				if s.knows(old) {
					t.Error("the server still has the task's session")
				}
			})
		})
	}
}

func TestTaskOfAReplacedKeyEndsWithARevocation(t *testing.T) {
	inEachLegacySession(t, beginTasks, func(t *testing.T, s *server, c caller) {
		task := c.beginTask()
		c.replaceKey()
		time.Sleep(30 * time.Second)
		c.revoke(raftfsm.RevokeCredential, "u:gateway")
		c.replaceKey()
		c.ask("tasks/get", task).wants("no such task")
		if s.count("tasks/get") != 0 || s.openStreams() != 0 {
			t.Errorf("the server got %d requests and has %d streams, want none", s.count("tasks/get"), s.openStreams())
		}
	})
}

// livePeers is a fake Peers whose nodes are all alive.
type livePeers struct{ *rig }

func (livePeers) IsAlive(string) bool { return true }

func TestTaskOfATakenOverSessionIsFoundThroughAnotherNode(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		r.upstream("u", &server{intercept: beginTasks})
		r.declareNoSessionState()
		r.replaceKey()
		c := r.agent("A", "u").initialize()
		r.replaceKey()
		first, session, task := r.gateway, c.upstreamSession(), c.beginTask()
		r.moveToAnotherNode()
		r.gateway.cfg.Peers = livePeers{r}
		r.peer = func(request *http.Request) (*http.Response, error) {
			request.SetPathValue("upstream", "u")
			return roundTrip(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { first.ServeForwarded(w, r, "") }), request), nil
		}
		c.ask("tasks/get", task).wants("session " + session + ":")
	})
}
