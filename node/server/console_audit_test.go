package server

import (
	"html"
	"net/http"
	"regexp"
	"strings"
	"testing"
)

func TestConsoleFindsASlowCallAndShowsGatewayAndServerTimeSeparately(t *testing.T) {
	t.Parallel()
	f, p, o := newWiki(t)
	p.apply("Agent", "agents/bot", `{}`)
	p.apply("Policy", "policies/bot", `{"allow":[{"agents":["bot"],"tools":["wiki/*"]}]}`)
	o.assertPage(o.post("try", "agent=bot&tool=wiki/t"), http.StatusOK, "as the agent receives it")
	var link string
	f.waitFor("the call's outcome is found", func() bool {
		link = regexp.MustCompile(`audit/record\?[^"]+`).FindString(o.open(o.base + "audit?only=calls&slower-than=1us").text)
		return link != ""
	})
	o.assertPage(o.open(o.base+"audit?slower-than=1h"), http.StatusOK, "No records match")
	o.assertPage(o.open(o.base+"audit?slower-than=slow"), http.StatusUnprocessableEntity, "such as 2s")
	o.assertPage(o.open(o.base+"audit?slower-than=1s&decision=denied"), http.StatusUnprocessableEntity, "cannot be selected by")

	record := o.base + html.UnescapeString(link)
	for _, says := range []string{"In the gateway", "At the server", "agents/show?name=bot"} {
		o.assertPage(o.open(record), http.StatusOK, says)
	}
	o.post("resources/agents/delete", "id=bot&name=bot")
	assertThat(t, "no link to a deleted agent", !strings.Contains(o.open(record).text, "agents/show"))
}

func TestConsoleAuditSearchByDurationIncludesDeniedCalls(t *testing.T) {
	t.Parallel()
	f, p, o := newWiki(t)
	f.do(p.rt, f.modern("wiki", "1", "t", "{}", "Authorization", "Bearer "+p.token("corp#bob").Token))
	link := regexp.MustCompile(`audit/record\?[^"]+`).FindString(o.open(o.base + "audit?user=corp%23bob&slower-than=1us").text)
	page := o.open(o.base + html.UnescapeString(link))
	o.assertPage(page, http.StatusOK, "denied")
	o.assertPage(page, http.StatusOK, "In the gateway")
}
