package adminconsole

import (
	"html/template"
	"testing"
	"testing/synctest"
	"time"
)

func TestTimesAreShownRelativeToNow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const day = 24 * time.Hour
		for offset, want := range map[time.Duration]string{
			0: "just now", -59 * time.Second: "just now", 30 * time.Second: "in under a minute", -time.Minute: "1 minute ago",
			-90 * time.Minute: "2 hours ago", time.Hour - time.Second: "in 1 hour", 90*day - time.Second: "in 90 days", -800 * day: "2 years ago",
		} {
			if got := relative(time.Now().Add(offset)); got != want {
				t.Errorf("relative(now + %s) = %q, want %q", offset, got, want)
			}
		}
	})
}

func TestLongNamesBreakBetweenWords(t *testing.T) {
	for name, want := range map[string]template.HTML{
		"accounting/<i> accounting/write_transaction": "accounting/&lt;i&gt; accounting/write_transaction",
		"accounting/write_<b>_recurringTransaction":   "accounting/<wbr>write_<wbr>&lt;b&gt;_<wbr>recurring<wbr>Transaction",
	} {
		if got := breakable(name); got != want {
			t.Errorf("breakable(%q) = %q, want %q", name, got, want)
		}
	}
}

func TestUpstreamNameIsSuggestedFromItsReportedNameOrURL(t *testing.T) {
	for _, c := range []struct{ reported, address, want string }{
		{"GitHub MCP Server", "https://api.example/mcp", "github"},
		{"", "https://mcp.linear.app/mcp", "linear"},
		{"mcp-server", "http://127.0.0.1:8080/crm/mcp", "crm"},
		{"", "http://localhost:3001/mcp", ""},
		{"7 <Very> long name of an old wiki system", "", "very-long-name-of-an-old-wiki-s"},
	} {
		if got := suggestName(c.reported, c.address); got != c.want {
			t.Errorf("suggestName(%q, %q) = %q, want %q", c.reported, c.address, got, c.want)
		}
	}
}
