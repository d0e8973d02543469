package cli

import (
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/api/wire"
)

func TestAccessTableOmitsTheDescriptionColumnIfNoToolHasADescription(t *testing.T) {
	for description, want := range map[string]string{
		"":            "WHO MAY USE ACCESS POLICIES TERMS agent A crm/get allowed - -",
		"Reads data.": "WHO MAY USE ACCESS POLICIES TERMS DESCRIPTION agent A crm/get allowed - - Reads data.",
	} {
		var out strings.Builder
		rows := newTable(&out, screen{})
		accessTable(rows, &wire.AccessReport{Items: []*wire.UpstreamAccess{{
			Grantee: wire.Grantee{Agent: "A"}, Upstream: "crm",
			Tools: []wire.ItemAccess{{Name: "get", Description: description, Verdict: "allowed"}},
		}}})
		if err := rows.end(); err != nil {
			t.Fatal(err)
		}
		if got := strings.Join(strings.Fields(out.String()), " "); got != want {
			t.Errorf("the table is %q, want %q", got, want)
		}
	}
}
