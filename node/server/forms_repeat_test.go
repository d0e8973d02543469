package server

import (
	"context"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/node/web/adminconsole"
)

// A browser abandons the first request of a double click, and shows the response to the second.
func TestDoubleClickCompletesTheFirstCallAndReportsItWithoutItsResult(t *testing.T) {
	t.Parallel()
	s := newFormSite(t)
	hasArrived, mayAnswer := make(chan struct{}), make(chan struct{})
	slow := newScriptedUpstream(t, onlyModernEra, func(w http.ResponseWriter, r *upstreamRequest) {
		if r.Header.Get("Mcp-Method") != "tools/call" {
			serveSuccess(w, r)
			return
		}
		close(hasArrived)
		<-mayAnswer
		reply(w, r, `{"content":[{"type":"text","text":"confidential"}]}`)
	})
	s.apply("Upstream", "upstreams/wiki", `{"url":"`+slow.URL+`"}`)
	o := s.signInOwner()
	form := formCase{route: "try", page: "try?tool=wiki/t", typed: "agent=A"}.open(s, o)
	ctx, abandon := context.WithCancel(t.Context())
	go func() {
		<-hasArrived
		abandon()
	}()
	_, err := o.client.Send(ctx, form.to.String(), form.values)
	assertThat(t, "an abandoned request", err != nil)
	close(mayAnswer)
	second := o.sendForm(form, s.edge)
	assertSays(t, second, "sent twice", "called wiki/t as A, and got a result")
	assertThat(t, "one call, and no result", len(slow.got("tools/call")) == 1 && !strings.Contains(second.text, "confidential"))
}

func TestSecondSubmissionOffersToReplaceTheToken(t *testing.T) {
	t.Parallel()
	s := newFormSite(t)
	s.apply("Agent", "agents/Scripts", selfServiceSpec)
	o := s.signInOwner()
	isLive := func(text string) bool {
		r := s.leader.modern("wiki", "1", "t", "{}", "Authorization", "Bearer "+text)
		if strings.HasPrefix(text, "spa_") {
			r, _ = http.NewRequestWithContext(t.Context(), http.MethodGet, s.leader.adminURL+"/v1/self", nil)
			r.Header.Set("Authorization", "Bearer "+text)
		}
		resp, _ := s.leader.do(s.rt, r)
		return resp.StatusCode != http.StatusUnauthorized
	}
	for _, c := range []formCase{
		{route: "agents/token", page: "agents/show?name=A", typed: "label=laptop"},
		{route: "settings", page: "settings", typed: "label=laptop"},
		{route: "/tokens", page: "/tokens", typed: "name=laptop"},
	} {
		form := c.open(s, o)
		first := anyToken.FindString(o.sendForm(form, s.leader).text)
		second := o.sendForm(form, s.edge)
		assertSays(t, second, "laptop")
		assertThat(t, c.route+": the first token still works", isLive(first))
		path := form.to.Path
		if c.route == "agents/token" {
			path = adminconsole.Path + "tokens/rotate"
		}
		replacement := anyToken.FindString(o.sendForm(o.fillForm(second, path, "", ""), s.edge).text)
		assertThat(t, c.route+": only the replacement works", replacement != "" && isLive(replacement) && !isLive(first))
	}

	form := formCase{route: "nodes/token", page: "nodes"}.open(s, o)
	joinTokens := func() (ids []string) {
		for token := range s.leader.cluster.Read().JoinTokens() {
			if token.ExpireTime > time.Now().UnixMilli() {
				ids = append(ids, token.ID)
			}
		}
		return ids
	}
	o.sendForm(form, s.leader)
	before := joinTokens()
	o.sendForm(o.fillForm(o.sendForm(form, s.edge), form.to.Path, "", ""), s.edge)
	after := joinTokens()
	assertThat(t, "another join token in its place", len(after) == len(before) && !slices.Equal(before, after), before, after)
}

func TestRefusedFormShowsItsErrorAgainAndAnOldOneIsNotSent(t *testing.T) {
	t.Parallel()
	s := newFormSite(t)
	o := s.signInOwner()
	form := formCase{route: "agents/token", page: "agents/show?name=A", typed: "label=kept&ttl=soon"}.open(s, o)
	before := s.effects()
	assertSays(t, o.sendForm(form, s.leader), "not a valid duration")
	assertSays(t, o.sendForm(form, s.edge), "not a valid duration")
	form.values.Set("ttl", "1h")
	form.values.Set("once", "1-"+strings.Repeat("A", 26))
	assertSays(t, o.sendForm(form, s.edge), "more than 12 hours ago", `value="kept"`)
	assertThat(t, "no token", s.effects() == before)
}

func TestOutdatedFormKeepsItsValuesUntilBothChangesAreApplied(t *testing.T) {
	t.Parallel()
	s := newFormSite(t)
	o := s.signInOwner()
	const path = adminconsole.Path + "providers/origins"
	setOrigins := func(list string) {
		s.apply("Cluster", "clusters/default", `{"publicURL":"`+publicAddress+`","allowedOrigins":[`+list+`]}`)
	}
	setOrigins(`"https://old.example"`)
	form := o.fillForm(o.open(o.base+"providers"), path, "", "allowedOrigins=https://old.example%0Ahttps://mine.example/path")
	setOrigins(`"https://first.example"`)

	// An error must not give the typed list the present version, or its next submission would undo the colleague's change.
	refused := o.sendForm(form, s.edge)
	assertSays(t, refused, "meanwhile", "first.example", "mine.example/path")
	preview := o.sendForm(o.fillForm(refused, path, "", "allowedOrigins=https://old.example%0Ahttps://mine.example"), s.edge)
	assertSays(t, o.sendForm(o.fillForm(preview, path, "previewed", "revise=yes"), s.edge), "mine.example</textarea>")

	setOrigins(`"https://first.example","https://later.example"`)
	preview = o.sendForm(o.fillForm(preview, path, "previewed", ""), s.edge)
	assertSays(t, preview, "meanwhile", "later.example")
	assertSays(t, o.sendForm(o.fillForm(preview, path, "previewed", ""), s.edge), "The origins are saved")
	settings, _ := s.leader.cluster.Read().Settings()
	want := []string{"https://first.example", "https://later.example", "https://mine.example"}
	assertThat(t, "all changes", slices.Equal(slices.Sorted(slices.Values(settings.AllowedOrigins)), want), settings.AllowedOrigins)
}

func TestOutdatedFormNamesAConflictAndKeepsItsValuesAfterADeletion(t *testing.T) {
	t.Parallel()
	s := newFormSite(t)
	o := s.signInOwner()
	form := formCase{route: "configure", page: "configure?section=agent-limits&name=A", typed: "limits.perMinute=77"}.open(s, o)
	s.apply("Agent", "agents/A", `{"limits":{"perMinute":5}}`)
	assertSays(t, o.sendForm(form, s.edge), "You have both changed", "Apply anyway")
	s.waitForWrite(s.leader.admin(http.MethodDelete, "/v1/agents/A", ""))
	assertSays(t, o.sendForm(form, s.edge), "was deleted meanwhile", `value="77"`)
}

func TestOutdatedFormSaysThatItReplacesAColleaguesKey(t *testing.T) {
	t.Parallel()
	s := newFormSite(t)
	o := s.signInOwner()
	address := addDesk(t, s.people)
	form := formCase{route: "upstreams/key", page: "upstreams/key?name=desk", typed: "header=good-key-of-mine"}.open(s, o)
	s.apply("Upstream", "upstreams/desk", keyedSpec(address, "good-key-of-theirs"))
	assertSays(t, o.sendForm(form, s.edge), "You have both changed: a secret", "Apply anyway")

	s.apply("Upstream", "upstreams/desk", keyedSpec(s.wiki.URL, "good-key-of-theirs"))
	assertSays(t, o.sendForm(form, s.edge), "was not tested")
	assertThat(t, "no request to the colleague's address", len(s.wiki.got("tools/list")) == 0)
}

func TestOutdatedFormTestsItsKeyIfTheServerHasNotMoved(t *testing.T) {
	t.Parallel()
	s := newFormSite(t)
	o := s.signInOwner()
	address := addDesk(t, s.people)
	withKey := func(key string) formCase {
		return formCase{route: "upstreams/key", page: "upstreams/key?name=desk", typed: "header=" + key}
	}
	good, wrong := withKey("good-key-of-mine").open(s, o), withKey("wrong-key").open(s, o)
	s.apply("Upstream", "upstreams/desk", `{"limits":{"perMinute":5},`+keyedSpec(address, "good-first-key")[1:])
	assertSays(t, o.sendForm(wrong, s.edge), "meanwhile", "The new key failed its test", "Store anyway")
	assertSays(t, o.sendForm(good, s.edge), "meanwhile", "The new key works")
}
