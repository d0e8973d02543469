package gateway

import (
	"fmt"
	"net/http"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/node/gateway/permit"
	"github.com/sallyport-gateway/sallyport/node/policy"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// countingDecider counts the items that the policies are asked about.
type countingDecider struct {
	permit.Decider
	asked atomic.Int32
}

func (d *countingDecider) MayList(r policy.Request) bool {
	d.asked.Add(1)
	return d.Decider.MayList(r)
}

func TestListIsFilteredOnceForEachClassOfCallers(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		decider := &countingDecider{Decider: r.config.Policies}
		r.config.Policies = decider
		r.gateway.Close()
		r.gateway = New(r.config)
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

func TestListeningClientFollowsAPolicyOnTheTime(t *testing.T) {
	withRig(t, func(_ *testing.T, r *rig) {
		r.upstream("u", listing(true, func(*http.Request, int32) string { return tool("kept") + "," + tool("early") }))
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

func TestCapabilitiesCannotMultiplyWatchersWithoutLimit(t *testing.T) {
	eachEra(t, func(t *testing.T, r *rig, modern bool) {
		var version atomic.Int32
		s := r.upstream("u", listing(modern, func(*http.Request, int32) string { return tool(fmt.Sprint("t", version.Load())) }))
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

func TestSharedFetchShowsNoErrorPastAnotherCallersRedactions(t *testing.T) {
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

func TestStoredListIsDroppedIfItsCredentialIsRevokedDuringTheWait(t *testing.T) {
	withRig(t, func(_ *testing.T, r *rig) {
		r.upstream("u", cacheable(new(atomic.Int32)))
		r.storeCredential()
		c := r.agent("A", "")
		c.ask("tools/list", "").wants("u__t0")
		r.upstream("slow", listing(true, slowly))
		list := c.ask("tools/list", "")
		r.revoke(raftfsm.RevokeCredential, raftfsm.CredentialID("u", raftfsm.SubjectGateway))
		list.within(5 * time.Second).wants(`"tools":[]`)
	})
}
