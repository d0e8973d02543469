package spreadsheet

import (
	"context"
	"fmt"
	"net/url"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/api/wire"
)

// pagedMatrix holds the answers by the parameters after and afterUpstream.
type pagedMatrix map[string]wire.AccessMatrix

func (m pagedMatrix) AccessMatrix(_ context.Context, query url.Values) (wire.AccessMatrix, error) {
	return m[query.Get("after")+" "+query.Get("afterUpstream")], nil
}

func TestMatrixHasTheCellsOfAllPagesRowByRow(t *testing.T) {
	type rows = []*wire.AccessRow
	row := func(group, verdict string) *wire.AccessRow {
		return &wire.AccessRow{Group: "i#" + group, GroupName: group, Cells: []wire.AccessCell{{Verdict: verdict}}}
	}
	unverified := &wire.AccessRow{Grantee: wire.Grantee{User: "i#u"}, GroupsUnknown: "they are old"}
	notes := []string{"Calls to hr are stopped."}
	source := pagedMatrix{
		" ":    {Upstreams: []string{"crm"}, Rows: rows{row("=a", "allowed"), row("b", "approval")}, Next: "b", NextUpstream: "crm"},
		" crm": {Upstreams: []string{"hr"}, Rows: rows{row("=a", "conditional"), row("b", "denied")}, Next: "b", Notes: notes},
		"b ":   {Rows: rows{unverified}},
	}
	var file strings.Builder
	if _, err := Matrix(t.Context(), &file, WithNotes, source, url.Values{}); err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]string{
		"type": "[group group group user note]", "name": "['=a '=a b  ]", "server": "[crm hr crm  ]",
		"access": "[allowed conditional approval unknown ]",
	} {
		if got := fmt.Sprint(column(t, file.String(), name)); got != want {
			t.Errorf("the column %s has %s, want %s", name, got, want)
		}
	}
}
