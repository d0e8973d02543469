package server

import (
	"html"
	"net/http"
	"regexp"
	"strings"
	"testing"
)

func TestConsoleRestrictsCallsAfterAnEarlierOne(t *testing.T) {
	t.Parallel()
	f, p, o := newWiki(t)
	o.confirmAccess(o.post("upstreams/give", "name=wiki&kind=group&group=<eng>&tools=all"))
	token := p.token("corp#ann").Token
	call := func(tool string) string {
		_, body := f.do(p.rt, f.modern("wiki", "1", tool, "{}", "Authorization", "Bearer "+token))
		return body
	}
	o.assertPage(o.open(o.base+"policies"), http.StatusOK, "policies/restrict")
	for form, input := range map[string]string{
		"guarded=wiki&within=1h":                          "after-tools",
		"after=wiki&within=1h":                            "guarded-tools",
		"after=wiki&guarded=wiki&within=1s":               "within",
		"after=wiki&guarded=wiki&within=soon":             "within",
		"after=wiki&guarded=wiki&within=1h&then=role":     "role",
		"after-tools=Not+Valid/x&guarded=wiki&within=1h":  "after-tools",
		"after=wiki&guarded-tools=Not_Valid/x&within=1h&": "guarded-tools",
	} {
		o.assertPage(o.post("policies/restrict", form), http.StatusUnprocessableEntity, `id="f-`+input+`" aria-invalid="true"`)
	}

	preview := o.post("policies/restrict", "after-tools=wiki/read&guarded-tools=wiki/send&then=refuse&within=1h")
	o.assertPage(preview, http.StatusOK, "For 1h after using wiki/read, calls to wiki/send are refused.")
	o.assertPage(o.applyProposal(preview), http.StatusOK, "For 1h after using the tool")
	o.assertPage(o.open(o.base+"policies"), http.StatusOK, "depends on earlier calls")
	server := o.open(o.base + "upstreams/show?name=wiki")
	o.assertPage(server, http.StatusOK, "Only within 1h after using wiki/read")
	assertLacks(t, server, ">Lift<")

	const question = "tool=wiki/send&user=corp%23ann&arguments={}"
	o.assertPage(o.post("try/check", question), http.StatusOK, "<strong>Yes.")
	o.assertPage(o.post("try/check", question+"&after=wiki/read"), http.StatusOK, "an earlier use of the tool wiki/read")
	assertThat(t, "a call before the read to pass", strings.Contains(call("send"), `"done"`))
	assertThat(t, "the read to pass", strings.Contains(call("read"), `"done"`))
	refusal := call("send")
	assertThat(t, "a call after the read to be refused", strings.Contains(refusal, "an earlier use of the tool wiki/read"), refusal)
	_, id, _ := strings.Cut(refusal, `"requestId":"`)
	id, _, _ = strings.Cut(id, `"`)
	o.assertPage(o.open(o.base+"audit/record?id="+id), http.StatusOK, "<dt>Earlier call")
}

func TestConsoleOffersAnExceptionForALimitThatAWiderPermitDefeats(t *testing.T) {
	t.Parallel()
	f, p, o := newWiki(t)
	o.confirmAccess(o.post("upstreams/give", "name=wiki&kind=group&group=<eng>&tools=all"))
	token := p.token("corp#ann").Token
	call := func(arguments string) string {
		_, body := f.do(p.rt, f.modern("wiki", "1", "read", arguments, "Authorization", "Bearer "+token))
		return body
	}
	const note, offer = "does not hold for", "Write the limit as an exception"
	const rule = "allow.0.groups=corp%23<eng>&allow.0.tools=wiki/read&allow.0.arguments.0:key=n&allow.0.arguments.0.max=100"
	preview := o.openSection("section=allow", "Rules")("new=cap&" + rule)
	o.assertPage(preview, http.StatusOK, note)
	o.assertPage(preview, http.StatusOK, offer)
	policy := o.applyProposal(preview)
	for _, path := range []string{"policies", "upstreams/show?name=wiki", "groups/show?id=corp%23%3Ceng%3E"} {
		o.assertPage(o.open(o.base+path), http.StatusOK, note)
	}

	link := regexp.MustCompile(`href="[^"]*configure\?([^"]*)">` + offer).FindStringSubmatch(policy.text)
	assertThat(t, "the policy's page to offer an exception", link != nil, policy.text)
	query := html.UnescapeString(link[1])
	for _, value := range []string{`value="cap-limit"`, `value="100"`, "wiki/read"} {
		o.assertPage(o.open(o.base+"configure?"+query), http.StatusOK, value)
	}
	assertThat(t, "a call beyond the limit of a permit to pass", strings.Contains(call(`{"n":5000}`), `"done"`))
	exception := strings.NewReplacer("allow.", "deny.", "arguments", "unless").Replace(rule)
	o.applyProposal(o.openSection(query, "Exceptions")("new=cap-limit&" + exception))
	assertThat(t, "a call within the limit to pass", strings.Contains(call(`{"n":100}`), `"done"`))
	assertThat(t, "a call beyond the limit to be refused", strings.Contains(call(`{"n":5000}`), "is over the limit of 100"))
	server := o.open(o.base + "upstreams/show?name=wiki")
	o.assertPage(server, http.StatusOK, "Only outside the limits on n")
	assertLacks(t, server, note, ">Lift<")
}
