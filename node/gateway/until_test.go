package gateway

import (
	"io"
	"net/http"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/node/policy"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// allowFor replaces the test's allow-all policy with a rule that allows the tools of the upstream "u" and expires after about d. The given
// rules are added to the policy. It returns the expiry time.
func (r *rig) allowFor(d time.Duration, rules ...raftfsm.PolicyRule) time.Time {
	end := time.Now().Add(d).Truncate(time.Second)
	rules = append(rules, raftfsm.PolicyRule{Roles: []string{"r"}, Tools: []string{"u/*"}, Until: end.Format(time.RFC3339)})
	r.apply(&raftfsm.PutPolicy{Policy: raftfsm.Policy{Name: "all", Rules: rules, Cedar: policy.RulesToCedar(rules)}})
	return end
}

func TestRuleExpiryClosesStreamsButLetsCallsFinish(t *testing.T) {
	eachWay(t, func(t *testing.T, s *server, c caller) {
		end := c.allowFor(3 * time.Second)
		call, stream := c.call("waiting"), c.listen()
		c.call("t").wants(`"result"`)
		time.Sleep(time.Until(end) + time.Second)
		if stream.read(); c.upstream != "" && !stream.ended.Load() {
			t.Error("the stream is still open a second after the end of its rule")
		}
		c.call("t").wants(`"error"`)
		s.send("running", "done")
		call.wants(`"done"`)
	})
}

// lateBody is a request body that arrives at a given time.
type lateBody struct {
	io.ReadCloser
	arrival time.Time
}

func (b lateBody) Read(p []byte) (int, error) {
	time.Sleep(time.Until(b.arrival))
	return b.ReadCloser.Read(p)
}

func TestCallIsDeniedIfItsRuleExpiresDuringASlowUpload(t *testing.T) {
	eachWay(t, func(_ *testing.T, _ *server, c caller) {
		end := c.allowFor(2 * time.Second)
		c.prepare = func(r *http.Request) { r.Body = lateBody{r.Body, end} }
		call := c.call("t")
		time.Sleep(time.Until(end))
		call.wants("ended at")
	})
}

func TestListeningClientLosesToolsWhenTheirRuleExpires(t *testing.T) {
	withRig(t, func(_ *testing.T, r *rig) {
		r.upstream("u", newListServer(true, func(*http.Request, int32) string { return tool("kept") + "," + tool("lent") }))
		end := r.allowFor(90*time.Second, raftfsm.PolicyRule{Roles: []string{"r"}, Tools: []string{"u/kept"}})
		c := r.lastingAgent("A").initialize()
		stream := c.listen()
		c.ask("tools/list", "").wants("u__lent")
		time.Sleep(time.Until(end) - 2*time.Second)
		stream.wants("!list_changed")
		time.Sleep(4 * time.Second)
		stream.wants("tools/list_changed")
		c.ask("tools/list", "").wants("u__kept", "!u__lent")
		c.call("lent").wants("ended at " + end.UTC().Format(time.RFC3339))
	})
}
