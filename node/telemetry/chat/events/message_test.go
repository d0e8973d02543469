package events

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/internal/health"
)

func TestProgramsGetEventsAndGoogleChatGetsOnlyText(t *testing.T) {
	onBench(t, func(b *bench) {
		var refused []string
		b.respond = func(w http.ResponseWriter, body string) {
			if _, members, ok := strings.Cut(body, `","`); ok {
				refused = append(refused, members)
				http.Error(w, `Invalid JSON payload received. Unknown name "events" at 'message'`, http.StatusBadRequest)
			}
		}
		b.list("crm", "v1", "pay")
		b.report("F")
		b.wantAfter(3, "The server `crm` has 1 new tool (`pay`)|"+crmFails)
		const want = `events":[{"type":"tools.changed","upstream":"crm","new":{"count":1,"names":["pay"]}}]}`
		if len(refused) != 1 || refused[0] != want {
			b.t.Errorf("the refused members are %q, want only %s", refused, want)
		}
	})
}

func TestFailureInSomeRegionsNamesThem(t *testing.T) {
	failing := map[string]health.State{"upstream/crm": health.Failing}
	for name, test := range map[string]struct {
		other      Report
		line, json string
	}{
		"another region works": {Report{Region: "hq"}, crmFails + ", in only 1 region (`site`)", `,"regions":{"count":1,"names":["site"]}}]`},
		"there is one region":  {Report{Region: "site"}, crmFails, `"condition":"upstream/crm"}]`},
	} {
		t.Run(name, func(t *testing.T) {
			onBench(t, func(b *bench) {
				b.survey = Survey{"a": {Region: "site", States: failing}, "b": test.other}
				b.run(3)
				body := strings.Join(b.accepted, "")
				if got := b.read(); got != test.line || !strings.Contains(body, test.json) {
					b.t.Errorf("the post is %s, want the line %q and %s", body, test.line, test.json)
				}
			})
		})
	}
}

func TestWideOutageTakesOneMessageAndLosesNoLineAboutTools(t *testing.T) {
	onBench(t, func(b *bench) {
		states := map[string]health.State{}
		for i := range 1000 {
			states[fmt.Sprint("upstream/u", i)] = health.Failing
		}
		b.survey = Survey{"a": {States: states}}
		for i := range 30 {
			b.list(fmt.Sprint("u", i), "v1", strings.Repeat("<", 60), strings.Repeat("&", 120), "pay")
		}
		b.run(20)
		got := b.read()
		rest := fmt.Sprintf("of which %d are failing", 1000-strings.Count(got, "Failing:"))
		if strings.Count(got, "More conditions") != 1 || !strings.Contains(got, rest) || strings.Count(got, "3 new tools") != 30 {
			b.t.Errorf("the channel shows %q, want one summary with %q, and 30 lines about tools", got, rest)
		}
	})
}

func FuzzToolNamesStayText(f *testing.F) {
	for _, name := range []string{"<!channel>", "<users/all>", "` @all `", "a\nRecovered: b", "https://evil.example", "\u202e"} {
		f.Add(name)
		f.Add(strings.Repeat(name, 200))
	}
	f.Fuzz(func(t *testing.T, name string) {
		names := sampleOf([]string{name})
		line := event{Type: toolsChanged, Upstream: "crm", New: names}.line().String()
		hasMarkup := strings.ContainsAny(line, "<>\n\r\u202e") || strings.Contains(line, "://") || strings.Contains(line, ".example")
		if hasMarkup || strings.Count(line, "`") != 2+2*len(names.Names) || len(line) > maxLines/2 {
			t.Errorf("the line is %q, want it short, with the name as code, and without links or mentions", line)
		}
	})
}
