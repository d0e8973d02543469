package gateway

import (
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/node/gateway/permit"
	"github.com/sallyport-gateway/sallyport/node/policy"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// countingDecider counts how often the policies are evaluated to decide whether a caller may see an item of a list.
type countingDecider struct {
	permit.Decider
	asked atomic.Int32
}

func (d *countingDecider) MayList(r policy.Request) bool {
	d.asked.Add(1)
	return d.Decider.MayList(r)
}

func TestToolListIsFilteredOnceForCallersWithTheSamePoliciesAndRedactions(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		decider := &countingDecider{Decider: r.config.Policies}
		r.config.Policies = decider
		r.reconfigure()
		const schema = `"outputSchema":{"type":"object","properties":{"n":{"type":"integer"}}}`
		r.upstream("u", &server{modern: true, pages: map[string]string{
			"": `"nextCursor":"2","tools":[` + tool("open", schema) + `]`, "2": `"tools":[` + tool("secret") + `]`,
		}})
		r.policy("secret", `forbid (principal == Agent::"Forbidden", action, resource == Tool::"u/secret");`)
		r.apply(&raftfsm.PutRedaction{Redaction: raftfsm.Redaction{
			Name: "r", Agents: []string{"Redacted"}, Fields: []string{"$.n"}, Action: raftfsm.RedactionMask,
		}})
		first, second, forbidden, redacted := r.agent("A", ""), r.agent("B", ""), r.agent("Forbidden", ""), r.agent("Redacted", "")
		first.ask("tools/list", "").wants("u__secret", schema)
		before := decider.asked.Load()
		second.ask("tools/list", "").wants("u__secret", schema)
		if got := decider.asked.Load() - before; got != 0 {
			t.Errorf("the second caller's list took %d decisions, want none", got)
		}
		forbidden.ask("tools/list", "").wants("!u__secret", schema)
		redacted.ask("tools/list", "").wants("u__secret", "!"+schema)
	})
}

func TestListeningClientIsNotifiedWhenATimeBasedPolicyChangesItsList(t *testing.T) {
	withRig(t, func(_ *testing.T, r *rig) {
		r.upstream("u", newListServer(true, func(*http.Request, int32) string { return tool("kept") + "," + tool("early") }))
		r.policy("late", `forbid (principal, action, resource == Tool::"u/early") when { context.time.toTime() >= duration("1h") };`)
		c := r.lastingAgent("A").initialize()
		stream := c.listen()
		c.ask("tools/list", "").wants("u__early")
		time.Sleep(58 * time.Minute)
		stream.wants("!list_changed")
		time.Sleep(4 * time.Minute)
		stream.wants("tools/list_changed")
		c.ask("tools/list", "").wants("u__kept", "!u__early")
	})
}

func TestClientsWithDifferentCapabilitiesOpenALimitedNumberOfUpstreamStreams(t *testing.T) {
	eachEra(t, func(t *testing.T, r *rig, modern bool) {
		var version atomic.Int32
		s := r.upstream("u", newListServer(modern, func(*http.Request, int32) string { return tool(fmt.Sprint("t", version.Load())) }))
		var last *received
		for i := range 12 {
			c := r.agent(fmt.Sprint("A", i), "")
			c.capabilities = fmt.Sprintf(`{"extensions":{"io.modelcontextprotocol/ui":{"mimeTypes":["%d"]}}}`, i)
			last = c.listen()
			c.ask("tools/list", "").wants("u__t0")
		}
		time.Sleep(2 * time.Minute)
		if got := s.openStreams(); got != 9 {
			t.Errorf("the upstream has %d streams, want eight variants and the plain one", got)
		}
		version.Add(1)
		s.send("", toolsChanged)
		last.wants("tools/list_changed")
	})
}

func TestErrorOfASharedFetchDoesNotBypassAnotherCallersRedactions(t *testing.T) {
	withRig(t, func(_ *testing.T, r *rig) {
		r.upstream("u", &server{modern: true, intercept: func(w http.ResponseWriter, _ *http.Request, m serverMessage) bool {
			if m.Method == "tools/list" {
				time.Sleep(500 * time.Millisecond)
				w.Header().Set("Content-Type", "application/json")
				fmt.Fprintf(w, `{"jsonrpc":"2.0","id":%s,"error":{"code":-32000,"message":"confidential"}}`, m.ID)
			}
			return m.Method == "tools/list"
		}})
		first, second := r.agent("B", "").ask("tools/list", ""), r.agent("C", "").ask("tools/list", "")
		first.wants("confidential")
		second.wants("unavailable", "!confidential")
		r.agent("A", "").searching().find("t").wants("unavailable", "!confidential")
	})
}

func TestCachedToolListIsDroppedIfItsCredentialIsRevokedDuringTheRequest(t *testing.T) {
	withRig(t, func(_ *testing.T, r *rig) {
		r.upstream("u", cacheable(new(atomic.Int32)))
		r.storeCredential()
		c := r.agent("A", "")
		c.ask("tools/list", "").wants("u__t0")
		r.upstream("slow", newListServer(true, slowly))
		list := c.ask("tools/list", "")
		r.revoke(raftfsm.RevokeCredential, raftfsm.CredentialID("u", raftfsm.SubjectGateway))
		list.within(5 * time.Second).wants(`"tools":[]`)
	})
}

// eachRegion runs a test twice. In the first run, the function arrange does nothing. In the second, it moves the
// upstream "u" to another region.
func eachRegion(t *testing.T, test func(t *testing.T, r *rig, arrange func())) {
	t.Run("this region", func(t *testing.T) { withRig(t, func(t *testing.T, r *rig) { test(t, r, func() {}) }) })
	t.Run("another region", func(t *testing.T) { withRig(t, func(t *testing.T, r *rig) { test(t, r, r.moveToAnotherRegion) }) })
}

func TestRepeatedListRequestGetsCurrentToolsDespiteARecentBackgroundFetch(t *testing.T) {
	eachRegion(t, func(_ *testing.T, r *rig, arrange func()) {
		var version atomic.Int32
		r.upstream("u", newListServer(true, func(*http.Request, int32) string { return tool(fmt.Sprint("t", version.Load())) }))
		arrange()
		c := r.agent("A", "").initialize()
		c.ask("tools/list", "").wants("u__t0")
		// Opening a notification stream makes the gateway fetch the tool list in the background, in case it has missed a change.
		c.listen().wants("!list_changed")
		version.Add(1)
		c.ask("tools/list", "").wants("u__t1")
	})
}

func TestCachedToolListIsNotServedToNewClientsAfterTheUpstreamReturns403(t *testing.T) {
	eachRegion(t, func(_ *testing.T, r *rig, arrange func()) {
		var status atomic.Int32
		r.upstream("u", newRefusingServer(true, false, &status))
		arrange()
		c := r.agent("A", "").initialize()
		c.listen().read()
		c.ask("tools/list", "").wants("u__kept")
		status.Store(http.StatusForbidden)
		c.ask("tools/list", "").wants("!u__kept")
		r.agent("B", "").ask("tools/list", "").wants("!u__kept")
	})
}

func TestRepeatedHandshakesOfOneAgentDoNotExhaustTheUpstreamsRateLimit(t *testing.T) {
	eachEra(t, func(_ *testing.T, r *rig, modern bool) {
		r.upstream("u", &server{modern: modern})
		r.edit(func(u *raftfsm.Upstream) { u.Limits.PerMinute = 6 })
		c := r.agent("A", "")
		for range 10 {
			c.initialize().listen()
		}
		c.call("t").wants("session ")
	})
}

func TestFirstPageOfAToolListWarnsAboutOutdatedToolsOnLaterPages(t *testing.T) {
	withRig(t, func(_ *testing.T, r *rig) {
		var tools []string
		for i := range 1000 {
			tools = append(tools, tool(fmt.Sprint("t", i)))
		}
		r.upstream("large", newListServer(true, func(*http.Request, int32) string { return strings.Join(tools, ",") }))
		s, c := r.upstream("u", &server{modern: true}), r.agent("A", "")
		cursor := c.ask("tools/list", "").member("nextCursor")
		s.down.Store(true)
		c.ask("tools/list", "").wants(`"sallyport/outdated":{"u":`)
		c.ask("tools/list", `"cursor":"`+cursor+`"`).wants("u__t", "!large")
	})
}

// One user can alternate between two tokens that carry different groups. The upstream may list different tools for each, so each
// needs its own cache entry.
func TestToolListsAreCachedSeparatelyForEachSetOfUserGroups(t *testing.T) {
	withRig(t, func(_ *testing.T, r *rig) {
		w := newWorld(r, scene{credential: userAssertion})
		var version atomic.Int32
		r.upstream("u", cacheable(&version))
		r.edit(func(u *raftfsm.Upstream) { u.Assertion.Enabled = true })
		ann := w.users["ann"]
		listAs := func(isGuest bool) *received {
			version.Add(1)
			ann.isGuest = isGuest
			w.storeUser(ann)
			return caller{rig: r, token: ann.token, capabilities: "{}"}.ask("tools/list", "")
		}
		listAs(false).wants("u__t1")
		listAs(true).wants("u__t2")
		listAs(false).wants("u__t1")
	})
}

func TestFirstToolCallFetchesTheToolListOnceEvenIfTheUpstreamStreamOpensLate(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		var lists atomic.Int32
		r.upstream("u", &server{modern: true, intercept: func(_ http.ResponseWriter, _ *http.Request, m serverMessage) bool {
			if m.Method == "tools/list" {
				lists.Add(1)
			}
			if m.Method == "subscriptions/listen" {
				time.Sleep(time.Second)
			}
			return false
		}})
		r.allowAssertions()
		r.edit(func(u *raftfsm.Upstream) { u.Assertion.Enabled = true })
		r.moveToAnotherRegion()
		c := r.lastingAgent("A").initialize()
		c.listen()
		// Wait two minutes after listing, so that the cached tool list at the other region's node expires.
		c.ask("tools/list", "").within(2 * time.Minute).wants("u__t")
		before := lists.Load()
		c.call("t").within(time.Minute).wants("session ")
		if got := lists.Load() - before; got != 1 {
			t.Errorf("the first call caused %d lists, want 1", got)
		}
	})
}
