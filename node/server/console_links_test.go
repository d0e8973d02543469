package server

import (
	"html"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/api/auditrecord"
	"github.com/sallyport-gateway/sallyport/node/audit"
	"github.com/sallyport-gateway/sallyport/node/web/adminconsole"
)

var anchorPattern = regexp.MustCompile(`<a\s[^>]*?href="([^"]*)"`)

// followEveryLink opens all pages of the console that can be reached from the overview, and returns their addresses. A link to a missing
// resource fails the test, unless the address contains "gone", the name of the resources that are missing on purpose.
func (o operator) followEveryLink() (visited []string) {
	// The usage page links to endless combinations of filters, so visit at most this many filtered usage pages, and as many audit pages.
	const mostOfAFilter = 6
	count, source := map[string]int{}, map[string]string{}
	visited = []string{o.base, o.base + "find?q=a"}
	for i := 0; i < len(visited); i++ {
		address := visited[i]
		got := o.open(address)
		isAbsent := strings.Contains(got.text, `id="absent"`)
		if got.StatusCode != http.StatusOK || (isAbsent && !strings.Contains(address, "gone")) {
			problem := regexp.MustCompile(`role="alert">[^<]*`).FindString(got.text)
			o.t.Errorf("%s links to %s, which has the status %d (absent: %v) %s", source[address], address, got.StatusCode, isAbsent, problem)
			continue
		}
		for _, anchor := range anchorPattern.FindAllStringSubmatch(got.text, -1) {
			to, err := got.Request.URL.Parse(html.UnescapeString(anchor[1]))
			assertSucceeds(o.t, err)
			to.Fragment = ""
			path := strings.TrimPrefix(to.Path, adminconsole.Path)
			isFilter := (path == "audit" || strings.HasPrefix(path, "usage")) && strings.Contains(got.Request.URL.Path, "usage")
			if !strings.HasPrefix(to.String(), o.base) || slices.Contains(visited, to.String()) || (isFilter && count[path] == mostOfAFilter) {
				continue
			}
			if isFilter {
				count[path]++
			}
			source[to.String()] = address
			visited = append(visited, to.String())
		}
	}
	return visited
}

func TestNoLinkOfTheConsoleLeadsToAnErrorPage(t *testing.T) {
	t.Parallel()
	f, p, owner := newWiki(t)
	wiki, _ := f.cluster.Read().Upstream("wiki")
	p.apply("Team", "teams/docs", `{"owns":["docs-*","upstream/wiki"],"urls":["`+wiki.URL+`"],"callers":["group/corp#*"]}`)
	p.apply("Agent", "agents/docs-bot", `{"owner":"corp#gone"}`)
	p.apply("Upstream", "upstreams/gone", `{"url":"`+wiki.URL+`"}`)
	p.apply("Policy", "policies/docs-readers", `{"allow":[{"groups":["corp#<eng>"],"agents":["docs-bot"],"tools":["wiki/*"]}]}`)
	p.apply("Policy", "policies/except", `{"deny":[{"users":["corp#bob"],"agents":["gone"],"tools":["wiki/*"]}]}`)
	p.apply("Redaction", "redactions/pii", `{"classes":["email"],"agents":["interactive"]}`)
	for _, user := range []string{"corp#ann", "corp#bob"} {
		f.do(p.rt, f.modern("wiki", "1", "t", "{}", "Authorization", "Bearer "+p.token(user).Token))
	}
	f.assertServes(p.rt, "gone")
	p.waitForWrite(f.admin(http.MethodDelete, "/v1/upstreams/gone", ""))

	ann := "users/show?id=" + url.QueryEscape("corp#ann")
	for role, reaches := range map[string]string{"owner": ann, "viewer": ann, "team&team=docs": "audit?upstream=wiki"} {
		token := regexp.MustCompile(`spa_\w+`).FindString(owner.post("settings", "role="+role).text)
		t.Run(role, func(t *testing.T) {
			t.Parallel()
			o := operator{newBrowser(t, p.idp, f), owner.base}
			o.post("signin", "token="+token)
			visited := o.followEveryLink()
			t.Logf("visited %d pages", len(visited))
			for _, r := range f.records(audit.Filter{Kind: string(auditrecord.KindAdmin), Decision: auditrecord.Denied}) {
				t.Errorf("the console has asked for what its reader may not see: %s %s: %s", r.Change, r.Subject, r.Reason)
			}
			for _, path := range []string{reaches, "agents/show?name=interactive", "upstreams/show?name=gone"} {
				assertThat(t, "a link to "+path, slices.Contains(visited, o.base+path))
			}
		})
	}
}
