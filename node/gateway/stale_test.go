package gateway

import (
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/api/auditrecord"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const progress = `"method":"notifications/progress","params":{"progressToken":"p","progress":1}`

// A node that is cut off from the cluster cannot learn of revocations, so it must stop delivering notifications.
func TestNodeCutOffFromTheClusterStopsDeliveringNotifications(t *testing.T) {
	for name, noticed := range map[string]time.Duration{"idle": time.Second, "as it wakes up": 0} {
		t.Run(name, func(t *testing.T) {
			eachWay(t, func(t *testing.T, s *server, c caller) {
				stream := c.listen()
				s.send("", toolsChanged)
				stream.wants("list_changed")
				c.stale.Store(true)
				time.Sleep(noticed)
				s.send("", toolsChanged)
				stream.wants("!list_changed")
			})
		})
	}
}

func TestNodeWithholdsResponsesWhileItIsCutOffFromTheCluster(t *testing.T) {
	catchUp := func(with raftfsm.SubjectKind, subject string) func(*rig) {
		return func(r *rig) {
			r.revoke(with, subject)
			r.stale.Store(false)
		}
	}
	for _, test := range []struct {
		name string
		then func(*rig)
		want []string
	}{
		{"until it is fresh", func(r *rig) { r.stale.Store(false) }, []string{`"done"`}},
		{
			"for a minute", func(*rig) { time.Sleep(time.Minute) },
			[]string{`"code":1003`, "withholds the response", "may have run", `!"done"`, "!progress"},
		},
		{"until it stops", func(r *rig) { r.monitor.Drain() }, []string{`"code":1003`, "may have run", `!"done"`, "!progress"}},
		{"from a revoked agent", catchUp(raftfsm.RevokeAgent, "A"), []string{`!"done"`, "!progress"}},
		{"of a stopped upstream", catchUp(raftfsm.RevokeUpstream, "u"), []string{"stopped", `!"done"`, "!progress"}},
	} {
		for _, tool := range []string{"streaming", "waiting"} {
			t.Run(test.name+" "+tool, func(t *testing.T) {
				eachWay(t, func(t *testing.T, s *server, c caller) {
					call := c.call(tool)
					c.stale.Store(true)
					time.Sleep(time.Second)
					s.send("running", progress)
					s.send("running", "done")
					call.wants(`!"done"`, "!progress", "!error")
					test.then(c.rig)
					call.wants(test.want...)
					if !call.ended.Load() {
						t.Error("the call is still open on a stale node")
					}
				})
			})
		}
	}
}

func TestCallThatHasJustStartedStillFinishesWhenItsNodeIsCutOff(t *testing.T) {
	eachWay(t, func(t *testing.T, s *server, c caller) {
		call := c.call("waiting")
		c.stale.Store(true)
		s.send("running", "done")
		call.wants(`"done"`)
	})
}

func TestCallsAndStreamsContinueOnAStaleNodeIfTheUpstreamAllowsStaleState(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		s := r.upstream("u", &server{modern: true})
		u, _ := r.state.Read().Upstream("u")
		r.apply(&raftfsm.PutUpstream{Upstream: raftfsm.Upstream{Name: "u", URL: u.URL, Grant: u.Grant, StaleMillis: 600_000}})
		c := r.agent("A", "u")
		stream, call := c.listen(), c.call("streaming")
		r.stale.Store(true)
		// Let the call run for a second, because the gateway checks again that its state is current only for calls that have run for a while.
		time.Sleep(time.Second)
		stream.read()
		s.send("toolsListChanged", toolsChanged)
		stream.wants("list_changed")
		s.send("running", progress)
		s.send("running", "done")
		call.wants("progress", `"done"`)
		c.call("streaming").read()
		uses, outcomes := r.recorded(auditrecord.KindUse, "tools/call"), r.recorded(auditrecord.KindOutcome, "tools/call")
		if len(uses) != 2 || uses[0].Stale || !uses[1].Stale || len(outcomes) != 1 || !outcomes[0].Stale {
			t.Errorf("uses %+v, outcomes %+v; want the first outcome and the second use marked as stale", uses, outcomes)
		}
	})
}
