package adminconsole

import (
	"strings"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
)

func TestUsageChartHasAxesAndLinksToAuditRecords(t *testing.T) {
	v := usageView{Query: wire.UsageQuery{Agent: "a"}, Usage: wire.Usage{
		Since: time.Date(2026, 12, 1, 9, 0, 0, 0, time.UTC), Step: manifest.Duration(time.Hour),
		Series: []wire.UsageFigures{{}, {Failed: 1500}},
	}}
	c := v.Chart("failed")
	if got := c.Levels[0].Label + " " + c.Levels[1].Label + " " + c.Times[0].Label; got != "2k 1k 09:00" {
		t.Errorf("the axes have the labels %q, want 2k 1k 09:00", got)
	}
	if len(c.Bars[0].Parts) != 0 || c.Bars[1].Parts[0].Height != "75.00%" {
		t.Errorf("the bars are %+v, want none and one of 75%%", c.Bars)
	}
	if want := "/console/audit?agent=a&only=failures&since=2026-12-01+10%3A00&until=2026-12-01+11%3A00"; c.Bars[1].Link != want {
		t.Errorf("the bar leads to %s, want %s", c.Bars[1].Link, want)
	}
}

func TestUsagePageLinksToAuditRecordsForGroupMembersButNotForTheGroup(t *testing.T) {
	v := usageView{Query: wire.UsageQuery{Group: "corp#staff"}}
	if got := v.Whole().Records("calls"); got != "" {
		t.Errorf("a group's calls lead to %s, want no link", got)
	}
	if got := v.row(wire.UsageGroup{User: "corp#ada"}).Records("calls"); !strings.Contains(got, "user=corp%23ada") {
		t.Errorf("a member's calls lead to %q, want their records", got)
	}
}

func TestOverviewChartsBeginAtTheFirstCall(t *testing.T) {
	for minute, want := range map[int]string{0: "09:00", 30: "09:30", 31: "09:30", 59: "09:56"} {
		v := usageView{Usage: wire.Usage{
			Since: time.Date(2026, 12, 1, 9, 0, 0, 0, time.UTC), Step: manifest.Duration(time.Minute), Series: make([]wire.UsageFigures, 60),
		}}
		v.Series[minute].Calls = 1
		c := v.SinceFirstCall().Chart("calls")
		if got := c.Times[0].Label; got != want {
			t.Errorf("with a call in minute %d, the chart begins at %s, want %s", minute, got, want)
		}
		if got, want := c.Bars[len(c.Bars)-60+minute].Title, v.Chart("calls").Bars[minute].Title; got != want {
			t.Errorf("the bar of minute %d says %q, want %q", minute, got, want)
		}
	}
}
