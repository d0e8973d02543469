package adminconsole

import (
	"testing"

	"github.com/sallyport-gateway/sallyport/api/wire"
)

func TestUnusedToolsShareTheRowOfTheirServer(t *testing.T) {
	rows := groupUnused([]wire.Unused{
		{Upstream: "wiki"}, {Upstream: "crm", Tool: "a"}, {Upstream: "wiki", Tool: "a"}, {Upstream: "crm", Tool: "b", Uncertain: "new"},
	})
	if len(rows) != 2 {
		t.Fatalf("got %d rows, want 2", len(rows))
	}
	if got := rows[0]; got.Upstream != "wiki" || got.Whole == nil || len(got.Tools) != 1 {
		t.Errorf("the first row is %+v, want the whole of wiki, with one tool", got)
	}
	if got := rows[1]; got.Upstream != "crm" || got.Whole != nil || len(got.Tools) != 2 {
		t.Errorf("the second row is %+v, want only two tools of crm", got)
	}
}
