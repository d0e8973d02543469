package server

import (
	"net/http"
	"regexp"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestConsoleTakesOneToolAway(t *testing.T) {
	t.Parallel()
	f, p, o := newWiki(t)
	f.apply(&raftfsm.PutTools{Upstream: "wiki", Tools: []raftfsm.Tool{{Name: "t", Digest: []byte("d")}}})
	p.apply("Policy", "policies/staff", `{"allow":[{"groups":["corp#<eng>"],"tools":["wiki/*"]}]}`)
	token := p.token("corp#ann").Token
	mayCall := func() bool {
		_, body := f.do(p.rt, f.modern("wiki", "1", "t", "{}", "Authorization", "Bearer "+token))
		return strings.Contains(body, `"done"`)
	}
	const try = `try?tool=wiki%2Ft"`
	o.assertPage(o.open(o.base+"tools"), http.StatusOK, "tools/switch?to=off&amp;tool=t&amp;upstream=wiki")
	preview := o.open(o.base + "tools/switch?to=off&tool=t&upstream=wiki")
	assertThat(t, "access until the preview is confirmed", mayCall())
	o.assertPage(o.confirmAccess(preview), http.StatusOK, "Switched off: the tool t")
	assertThat(t, "no access to a tool that is off", !mayCall())
	o.assertPage(o.open(o.base+"upstreams"), http.StatusOK, ">1 off<")
	for _, path := range []string{"tools", "try", "upstreams/show?name=wiki"} {
		shown := o.open(o.base + path)
		assertThat(t, "the mark, and no link to try the tool", strings.Contains(shown.text, ">off<") && !strings.Contains(shown.text, try), path)
	}
	o.assertPage(o.confirmAccess(o.open(o.base+"tools/switch?to=on&tool=t&upstream=wiki")), http.StatusOK, try)

	for _, who := range []string{"kind=group&group=<eng>", "kind=provider&provider=corp"} {
		assertThat(t, "access before the removal", mayCall(), who)
		o.assertPage(o.confirmAccess(o.post("access/withdraw", "upstream=wiki&tool=t&"+who)), http.StatusOK, ">Lift<")
		assertThat(t, "no access after the removal", !mayCall(), who)
		o.confirmAccess(o.post("upstreams/give", "name=wiki&pattern=t&lift=on&"+who))
	}

	const removal = "upstream=wiki&kind=group&group=<eng>"
	o.assertPage(o.post("access/withdraw", removal), http.StatusOK, "exception=on")
	shown := o.confirmAccess(o.post("access/withdraw", removal+"&exception=on"))
	assertThat(t, "an exception beside the permit", !mayCall() && strings.Contains(shown.text, "this rule for"), shown.text)
}

func TestConsoleGivesReadOnlyAccessForSomeDaysBeforeTheFirstSignIn(t *testing.T) {
	t.Parallel()
	f, p, o := newWiki(t)
	provisionResearch(f, p)
	f.apply(&raftfsm.PutTools{Upstream: "wiki", Tools: []raftfsm.Tool{
		{Name: "find", Digest: []byte("d"), ReadOnly: true}, {Name: "erase", Digest: []byte("d")},
	}})
	const give = "name=wiki&kind=user&user=z@dir.example&tools=read-only&days="
	o.assertPage(o.post("upstreams/give", give+"0"), http.StatusUnprocessableEntity, "whole number")
	o.assertPage(o.post("upstreams/give", give+"14&until=2200-01-01"), http.StatusUnprocessableEntity, "either a last day")
	shown := o.confirmAccess(o.post("upstreams/give", give+"14"))
	summary := regexp.MustCompile(`the tool find of wiki, until \d+-\d+-\d+\.`)
	assertThat(t, "one tool and a last day", summary.MatchString(shown.text), shown.text)
}
