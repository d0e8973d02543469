package server

import (
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"testing"
)

func TestConsoleRollbackAsksForTheKeyOfADeletedServer(t *testing.T) {
	t.Parallel()
	f := launch(t)
	p := newPeople(t, onlyModernEra, f)
	desk := newScriptedUpstream(t, onlyModernEra, serveSuccess)
	const credential = `{"grant":"static","headers":[{"name":"X-Key","value":"first"}]}`
	p.apply("Upstream", "upstreams/desk", `{"url":"`+desk.URL+`","credential":`+credential+`}`)
	p.apply("Agent", "agents/B", `{}`)
	f.issue("B")
	o := p.operator(f)
	o.post("signin", "token="+f.owner)
	deleteAndOpenRollback := func(path, name, promise string) (id string, form page) {
		t.Helper()
		o.assertPage(o.open(o.base+path+"?id="+name), http.StatusOK, "A rollback under History "+promise+".")
		o.assertPage(o.post(path, "id="+name), http.StatusOK, "is deleted")
		id = slices.Collect(f.cluster.Read().Revisions())[0].ID
		return id, o.open(o.base + "history/rollback?id=" + id)
	}

	id, form := deleteAndOpenRollback("resources/upstreams/delete", "desk", "brings back its settings if you enter its secrets again")
	o.assertPage(form, http.StatusOK, "Header X-Key of the server desk")
	input := regexp.MustCompile(`name="([^"]*)"[^>]*type="password"`).FindStringSubmatch(form.text)[1]
	o.assertPage(o.post("history/rollback", "id="+id), http.StatusUnprocessableEntity, "Enter it again")
	result := o.post("history/rollback", "id="+id+"&"+url.QueryEscape(input)+"=entered-again")
	o.assertPage(result, http.StatusOK, "is rolled back.")
	assertThat(t, "no key on the page", !strings.Contains(result.text, "entered-again"))
	lists := desk.got("tools/list")
	assertThat(t, "a test with the entered key", len(lists) > 0 && lists[len(lists)-1].Header.Get("X-Key") == "entered-again", lists)

	id, _ = deleteAndOpenRollback("resources/agents/delete", "B", "brings back its settings, but not 1 gateway token")
	result = o.post("history/rollback", "id="+id)
	o.assertPage(result, http.StatusOK, "is only partly rolled back.")
	o.assertPage(result, http.StatusOK, "cannot come back: 1 gateway token")
}
