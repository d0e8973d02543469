package adminconsole

import (
	"html/template"
	"testing"
	"testing/synctest"
	"time"
)

func TestRelativeTimes(t *testing.T) {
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
		"crm/<i>":                          "crm/&lt;i&gt;",
		"accounting/write_<b>_transaction": "accounting/<wbr>write_<wbr>&lt;b&gt;_<wbr>transaction",
		"AccountsReceivableReminderAgent":  "Accounts<wbr>Receivable<wbr>Reminder<wbr>Agent",
	} {
		if got := breakable(name); got != want {
			t.Errorf("breakable(%q) = %q, want %q", name, got, want)
		}
	}
}

func TestTemplatesParse(t *testing.T) {
	if parseTemplates()["overview"].Lookup("layout.html") == nil {
		t.Error("the overview has no layout, want one from pages/shared")
	}
}
