package gateway

import (
	"errors"
	"net/http"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/api/auditrecord"
	"github.com/sallyport-gateway/sallyport/raftfsm"
	"github.com/sallyport-gateway/sallyport/transport"
)

func TestEveryRefusedCallHasExactlyOneRecord(t *testing.T) {
	toOtherRegion := func(c caller) *received {
		c.edit(func(u *raftfsm.Upstream) { u.Regions = []string{"far"} })
		return c.call("t")
	}
	for name, test := range map[string]struct {
		call                     func(caller) *received
		method, upstream, reason string
	}{
		"a name without a server": {func(c caller) *received { return c.ask("tools/call", `"name":"t"`) }, "tools/call", "", `there is no "t"`},
		"an unknown server":       {func(c caller) *received { return c.ask("prompts/get", `"name":"x__p"`) }, "prompts/get", "", `"x"`},
		"an unknown address": {func(c caller) *received {
			c.upstream = "typo"
			return c.call("t")
		}, http.MethodPost, "", `"typo"`},
		"a tool outside the address": {func(c caller) *received {
			c.prepare = func(r *http.Request) { r.URL.RawQuery = "upstreams=other" }
			return c.call("t")
		}, "tools/call", "", "not served at this address"},
		"a region without nodes": {toOtherRegion, "tools/call", "u", "no node there is alive"},
		"an unreachable node": {func(c caller) *received {
			c.peer = func(*http.Request) (*http.Response, error) {
				return nil, &transport.PeerDialError{Cause: errors.New("no route")}
			}
			return toOtherRegion(c)
		}, "tools/call", "u", "no route"},
		"a policy": {func(c caller) *received {
			c.policy("none", `forbid (principal, action, resource);`)
			return c.call("t")
		}, "tools/call", "u", "is not allowed"},
	} {
		t.Run(name, func(t *testing.T) {
			withRig(t, func(t *testing.T, r *rig) {
				r.upstream("u", &server{modern: true})
				test.call(r.agent("A", "")).read()
				got := r.recorded(auditrecord.KindUse, test.method)
				if len(got) != 1 {
					t.Fatalf("the records are %+v, want one", got)
				}
				if r := got[0]; r.Decision != auditrecord.Denied || r.Upstream != test.upstream || !strings.Contains(r.Reason, test.reason) {
					t.Errorf("the record is %+v, want a denial at %q because of %q", r, test.upstream, test.reason)
				}
			})
		})
	}
}
