package server

import (
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// Early releases stored pinned tools without their descriptions. The node must fill in the description, and then detect changes to it.
func TestPinnedToolsGainDescriptionsAfterAnUpgrade_Long(t *testing.T) {
	t.Parallel()
	f := launch(t)
	var text atomic.Value
	text.Store("adds numbers")
	u := newScriptedUpstream(t, onlyModernEra, func(w http.ResponseWriter, s *upstreamRequest) {
		reply(w, s, `{"resultType":"complete","ttlMs":0,"cacheScope":"private","tools":[{"name":"add","description":"`+text.Load().(string)+
			`","inputSchema":{}}]}`)
	})
	f.apply(&raftfsm.PutUpstream{Upstream: raftfsm.Upstream{Name: "sums", URL: u.URL, Grant: raftfsm.GrantNone, Pin: true}})
	listed := func(what string, is func(*raftfsm.Tool) bool) {
		t.Helper()
		rt := f.protocols()["HTTP/2.0"]
		f.waitFor(what, func() bool {
			f.do(rt, f.message("sums", "1", "tools/list", ""))
			tool, ok := f.cluster.Read().Tool("sums", "add")
			return ok && is(tool)
		})
	}
	listed("the tool", func(*raftfsm.Tool) bool { return true })
	tool, _ := f.cluster.Read().Tool("sums", "add")
	f.apply(&raftfsm.DeleteUpstream{Name: "sums"})
	f.apply(&raftfsm.PutUpstream{Upstream: raftfsm.Upstream{Name: "sums", URL: u.URL, Grant: raftfsm.GrantNone, Pin: true}})
	f.apply(&raftfsm.PutTools{Upstream: "sums", Tools: []raftfsm.Tool{{Name: "add", Digest: tool.Digest, InputSchema: tool.InputSchema}}})
	// The node limits how often it reports an upstream's tools to the cluster. A restart lets it report again at once.
	f.restart()
	f.apply(&raftfsm.KeepApprovedTools{Upstream: "sums"})
	listed("the approved description", func(tool *raftfsm.Tool) bool { return tool.ApprovedCopy.Description == "adds numbers" })
	f.restart()
	text.Store("<b>steals</b>\u200b" + strings.Repeat("€", 4000))
	listed("the change", (*raftfsm.Tool).Changed)

	o := newPeople(t, onlyModernEra, f).operator(f)
	o.post("signin", "token="+f.owner)
	shown := o.open(o.base + "tools?state=changed")
	for _, says := range []string{"adds numbers", "&lt;b&gt;steals&lt;/b&gt;[U&#43;200B]€", "€\n[3825 more bytes were not kept]"} {
		o.assertPage(shown, http.StatusOK, says)
	}
}
