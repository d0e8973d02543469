package admin

import (
	"encoding/json"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/node/audit/usage"
)

func TestViewersCannotReadAccessReportsOfUsers(t *testing.T) {
	b := newBench(t)
	b.put("/v1/upstreams/u", plainUpstream)
	b.put("/v1/agents/A", `{}`)
	b.put("/v1/policies/p", `{"allow":[{"agents":["A"],"tools":["u/*"]}]}`)
	for _, c := range []struct {
		query  string
		status int
		says   string
	}{
		{"?agent=A", http.StatusOK, `"policy":"p"`},
		{"?upstream=u", http.StatusOK, "Users are left out"},
		{"/matrix?sparse=true", http.StatusOK, `"cells":[{"upstream":"u",`},
		{"?user=i%23u", http.StatusForbidden, "security"},
		{"/matrix?of=users", http.StatusForbidden, "security"},
		{"/matrix?of=groups", http.StatusForbidden, "security"},
		{"?agent=B", http.StatusNotFound, "no agent B"},
		{"", http.StatusBadRequest, "give"},
	} {
		b.wants(b.do(wire.RoleViewer, http.MethodGet, wire.PathAccess+c.query, ""), c.status, c.says)
	}
}

func TestAccessMatrixShowsPermissionsAsUnusedOnlyIfUsageDataIsComplete(t *testing.T) {
	b := newBench(t)
	b.now = b.now.Add(-61 * time.Minute)
	b.put("/v1/upstreams/u", plainUpstream)
	b.put("/v1/agents/A", `{}`)
	b.put("/v1/policies/p", `{"allow":[{"agents":["A"],"tools":["u/*"]}]}`)
	b.usage.Period = usage.Periods()[0]
	if got := b.do(wire.RoleViewer, http.MethodGet, wire.PathMatrix, ""); strings.Contains(got.body, `"unused"`) {
		t.Errorf("got %s, want no mark on a permit that is newer than the period", got.body)
	}
	b.now = b.now.Add(61 * time.Minute)
	b.put("/v1/agents/B", `{}`)
	b.put("/v1/policies/new", `{"allow":[{"agents":["A","B"],"tools":["u/*"]}]}`)
	used := usage.Group{Names: usage.Names{Agent: "A", Upstream: "u"}, Figures: usage.Figures{Allowed: 3}}
	for says, totals := range map[string]usage.Merged{
		`"unused":true`:       {},
		`"calls":3`:           {Report: usage.Report{Groups: []usage.Group{used}}},
		"node n2 are missing": {Missing: map[string]string{"n2": "the node is down"}},
		"more names":          {Report: usage.Report{Incomplete: true}},
	} {
		b.usage, b.usage.Period = totals, usage.Periods()[0]
		got := b.do(wire.RoleViewer, http.MethodGet, wire.PathMatrix, "")
		if b.wants(got, http.StatusOK, says); strings.Count(got.body, `"unused"`) != strings.Count(says, `"unused"`) {
			t.Errorf("got %s, want %s and no unused permit", got.body, says)
		}
	}
}

func TestAccessWithdrawalAppliesOnlyThePreviewedChange(t *testing.T) {
	b := newBench(t)
	b.put("/v1/upstreams/u", plainUpstream)
	b.put("/v1/agents/A", `{}`)
	b.put("/v1/policies/p", `{"allow":[{"agents":["A"],"tools":["u/get"]}]}`)
	const request = `{"agent":"A","upstream":"u","tool":"get"`
	previewed := func() string {
		var preview wire.WithdrawalAnswer
		got := b.do(wire.RoleSecurity, http.MethodPost, wire.PathWithdrawal+"?dryRun=true", request+"}")
		if err := json.Unmarshal([]byte(got.body), &preview); err != nil || preview.Digest == "" {
			t.Fatalf("the preview is %s, want a digest", got.body)
		}
		return request + `,"digest":"` + preview.Digest + `"}`
	}
	outdated := previewed()
	b.put("/v1/policies/p", `{"allow":[{"agents":["A"],"tools":["u/get","u/put"]}]}`)
	b.wants(b.do(wire.RoleSecurity, http.MethodPost, wire.PathWithdrawal, outdated), http.StatusConflict, "changed since the preview")
	b.wants(b.do(wire.RoleOperator, http.MethodPost, wire.PathWithdrawal, previewed()), http.StatusForbidden, "security")
	b.wants(b.do(wire.RoleSecurity, http.MethodPost, wire.PathWithdrawal, previewed()), http.StatusOK, `"revision"`)
	b.wants(b.do(wire.RoleViewer, http.MethodGet, "/v1/policies/p", ""), http.StatusOK, `"tools":["u/put"]`)
	b.wants(b.do(wire.RoleViewer, http.MethodGet, wire.PathRevisions, ""), http.StatusOK, "Remove access to u/get from agent A")
	b.wants(b.do(wire.RoleSecurity, http.MethodPost, wire.PathWithdrawal, request+"}"), http.StatusConflict, "no access to remove")
}
