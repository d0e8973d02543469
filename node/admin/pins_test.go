package admin

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/node/admin/internal/resources"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestPinnedUpstreamThatKeepsAcceptingNewToolsIsReportedAsARisk(t *testing.T) {
	const day = 24 * time.Hour
	start := time.Now()
	pin := func(grant raftfsm.Grant) raftfsm.Command {
		return &raftfsm.PutUpstream{
			Time: start.UnixMilli(), Upstream: raftfsm.Upstream{Name: "wiki", URL: "https://wiki.example", Grant: grant, Pin: true},
		}
	}
	list := func(after time.Duration) raftfsm.Command {
		return &raftfsm.PutTools{Time: start.Add(after).UnixMilli(), Upstream: "wiki", Tools: []raftfsm.Tool{{Name: "t", Digest: []byte{1}}}}
	}
	type commands = []raftfsm.Command
	raise, shared, own := &raftfsm.RaiseLevel{Level: raftfsm.Level}, pin(raftfsm.GrantNone), pin(raftfsm.GrantAuthorizationCode)
	unpinned := &raftfsm.PutUpstream{Upstream: raftfsm.Upstream{Name: "wiki", URL: "https://wiki.example", Grant: raftfsm.GrantNone}}
	for name, c := range map[string]struct {
		do       commands
		after    time.Duration
		isClosed bool
		risk     string
	}{
		"within the hour":           {do: commands{raise, shared, list(time.Hour)}, after: 119 * time.Minute},
		"an hour after the list":    {do: commands{raise, shared, list(time.Hour)}, after: 2 * time.Hour, isClosed: true},
		"listed before the pin":     {do: commands{raise, unpinned, list(-day), shared}, after: time.Minute},
		"not listed yet":            {do: commands{raise, shared}, after: time.Minute},
		"never listed":              {do: commands{raise, shared}, after: day, risk: "no tool has been listed"},
		"users' own credentials":    {do: commands{raise, own, list(0)}, after: day, risk: "different tools"},
		"pinned before the upgrade": {do: commands{shared, list(0), raise}, after: day, risk: "before the upgrade"},
		"during the upgrade":        {do: commands{shared, list(0)}, after: day},
	} {
		t.Run(name, func(t *testing.T) {
			b := newBenchAt(t, raftfsm.OldestLevel)
			for _, command := range c.do {
				b.apply(command)
			}
			if err := maintainPins(t.Context(), b.store, b.store.Read(), start.Add(c.after)); err != nil {
				t.Fatal(err)
			}
			if got := b.store.Read().IsPinClosed("wiki"); got != c.isClosed {
				t.Errorf("the pin is closed: %v, want %v", got, c.isClosed)
			}
			risks := resources.PinRisks(b.store.Read(), start.Add(c.after))
			if (len(risks) > 0) != (c.risk != "") || (len(risks) > 0 && !strings.Contains(risks[0].Message, c.risk)) {
				t.Errorf("the risks are %v, want %q", risks, c.risk)
			}
		})
	}
}

func TestApprovingAPinnedUpstreamsToolsMakesLaterToolsNeedApproval(t *testing.T) {
	b := newBenchAt(t, raftfsm.OldestLevel)
	see := func(name string, digest byte) {
		b.apply(&raftfsm.PutTools{Upstream: "wiki", Tools: []raftfsm.Tool{{Name: name, Digest: []byte{digest}}}})
	}
	approve := func(fields string) answer {
		return b.do(wire.RoleSecurity, "POST", "/v1/tools/approve", `{"upstream":"wiki"`+fields+`}`)
	}
	b.wants(approve(""), http.StatusNotFound, "there is no server")
	b.apply(&raftfsm.PutUpstream{Upstream: raftfsm.Upstream{Name: "wiki", URL: "https://wiki.example", Grant: raftfsm.GrantNone, Pin: true}})
	b.wants(approve(""), http.StatusOK, "")
	b.wants(b.do(wire.RoleViewer, "GET", "/v1/upstreams/wiki", ""), http.StatusOK, "until the upgrade is finished")

	b.apply(&raftfsm.RaiseLevel{Level: raftfsm.Level})
	see("read", 1)
	see("read", 2)
	b.wants(approve(`,"closeOnly":true,"names":["read"]`), http.StatusUnprocessableEntity, "closeOnly")
	b.wants(approve(`,"closeOnly":true`), http.StatusOK, `"items":[]`)
	b.wants(b.do(wire.RoleViewer, "GET", "/v1/upstreams/wiki", ""), http.StatusOK, `"pin":{"state":"closed"}`)
	b.wants(b.do(wire.RoleViewer, "GET", "/v1/tools?changed=true", ""), http.StatusOK, `"name":"read"`)

	see("wipe", 3)
	b.wants(b.do(wire.RoleViewer, "GET", "/v1/tools?changed=true", ""), http.StatusOK, `"name":"wipe","approved":false,"new":true`)
	b.wants(approve(""), http.StatusOK, `"name":"wipe","approved":true,"digest"`)
}
