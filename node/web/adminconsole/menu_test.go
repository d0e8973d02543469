package adminconsole

import (
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
)

func TestMenuEntryOpensTheFirstTabThatTheUserMaySee(t *testing.T) {
	for want, q := range map[string]*request{
		"Overview Servers Users Agents Access Audit General":     {},
		"Overview Servers Users Agents Access Approvals General": {Self: wire.Self{Needs: map[string]wire.Role{"searchAudit": "auditor"}}},
		"Overview Servers Teams Agents Access Audit General":     {team: &manifest.Team{}},
	} {
		q.console = New(Config{}).(*console)
		var got []string
		for _, entry := range q.Menu() {
			got = append(got, entry.Tabs[0].Label)
		}
		if strings.Join(got, " ") != want {
			t.Errorf("the entries open %v, want %s", got, want)
		}
	}
}

func TestEveryPageBelongsToAMenuEntry(t *testing.T) {
	c := New(Config{}).(*console)
	for key, route := range c.routes {
		path, isPage := strings.CutPrefix(key, "GET ")
		if !isPage || route.public || slices.Contains([]string{"find", "revocation"}, path) {
			continue
		}
		q := &request{console: c, r: httptest.NewRequest(http.MethodGet, Path+path+"?section=limits", nil)}
		if err := q.r.ParseForm(); err != nil {
			t.Fatal(err)
		}
		if q.CurrentEntry().Label == "" {
			t.Errorf("the page %s belongs to no entry of the menu: give its route a tab", path)
		}
	}
}
