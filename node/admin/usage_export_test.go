package admin

import (
	"net/http"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/node/audit/usage"
)

func TestUsageIsExportedInEachWayInWhichItCanBeViewed(t *testing.T) {
	b := newBench(t)
	b.put("/v1/upstreams/u", plainUpstream)
	b.usage.Period = usage.Periods()[0]
	b.usage.Series = []usage.Figures{{Allowed: 1}, {Allowed: 2, Denied: 4}}
	b.usage.Groups = []usage.Group{{Names: usage.Names{Upstream: "u", Tool: "=cmd()"}, Figures: usage.Figures{Denied: 4}}}
	export := func(role wire.Role, query string, texts ...string) {
		t.Helper()
		got := b.do(role, http.MethodGet, wire.PathUsageExport+query, "")
		for _, text := range texts {
			text, isAbsent := strings.CutPrefix(text, "!")
			if strings.Contains(got.body, text) == isAbsent || got.Header.Get("Content-Type") != "text/csv; charset=utf-8" {
				t.Errorf("%s: got %s of the type %q, want CSV with %q", query, got.body, got.Header.Get("Content-Type"), texts)
				return
			}
		}
	}
	export(wire.RoleAuditor, "", "\ntotal,", ",7,3,4,0,0,,,exact\n", "\ntime,", ",6,2,4,")
	export(wire.RoleAuditor, "", "\nuser,", "\ngroup,", "\nagent,", "\nserver,", "\ntool,")
	export(wire.RoleViewer, "", "\ntool,", "!\nuser,", "note,\"no table by user")
	export(wire.RoleViewer, "?by=agent,tool", ",u,'=cmd(),4,0,4,", "!total")
	export(wire.RoleViewer, "?unused=true", "no allowed call since", "\nserver,u,,")
	b.wants(b.do(wire.RoleViewer, http.MethodGet, wire.PathUsageExport+"?by=user", ""), http.StatusForbidden, "auditor")

	b.usage.Missing = map[string]string{"n2": "the node is down"}
	export(wire.RoleViewer, "?by=tool", "INCOMPLETE,records of n2 are missing", ",at least\n", "!exact")
	b.usage.Series = nil
	b.wants(b.do(wire.RoleViewer, http.MethodGet, wire.PathUsageExport+"?agent=Typo", ""), http.StatusNotFound, "there is no agent")
}
