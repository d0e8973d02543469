package server

import (
	"encoding/json"
	"net/http"
	"regexp"
	"testing"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestConsoleTicksToolsAndKeepsTheRestOfTheSet(t *testing.T) {
	t.Parallel()
	f, p, o := newWiki(t)
	var tools []raftfsm.Tool
	for _, name := range []string{"get_page", "edit", "move"} {
		tools = append(tools, raftfsm.Tool{Name: name, Digest: []byte("d")})
	}
	f.apply(&raftfsm.PutTools{Upstream: "wiki", Tools: tools})
	o.assertPage(o.post("toolset", "new=docs"), http.StatusUnprocessableEntity, "Tick at least one tool")
	o.assertPage(o.applyProposal(o.post("toolset", "new=docs&tick=wiki/edit")), http.StatusOK, "wiki/edit")
	o.assertPage(o.post("toolset", "new=docs&tick=crm"), http.StatusPreconditionFailed, "exists already")

	const kept = `{"include":[{"upstream":"wiki","tools":["get_*","unlisted"]}],"items":[{"prompt":"wiki/p"},`
	p.apply("Toolset", "toolsets/docs", kept+`{"tool":"wiki/edit","name":"write"}]}`)
	form := o.open(o.base + "toolset?name=docs")
	for _, shows := range []string{`value="wiki/unlisted" checked`, `value="wiki/move">`, "get_*", "checked disabled"} {
		o.assertPage(form, http.StatusOK, shows)
	}
	fields := "name=docs&tick=wiki/unlisted&tick=wiki/move"
	for _, was := range regexp.MustCompile(`name="was" value="([^"]*)"`).FindAllStringSubmatch(form.text, -1) {
		fields += "&was=" + was[1]
	}
	preview := o.post("toolset", fields)
	o.assertPage(preview, http.StatusOK, "This adds wiki/move. This removes wiki/edit. The name, description or other")

	// A colleague's edit outdates the preview. The next preview shows that edit, and keeps it.
	p.apply("Toolset", "toolsets/docs", kept+`{"tool":"wiki/edit"},{"tool":"crm/t"}]}`)
	preview = o.applyProposal(preview)
	o.assertPage(preview, http.StatusPreconditionFailed, "changed meanwhile")
	o.assertPage(o.submitForm(preview, `name="previewed"`), http.StatusOK, "is saved")
	stored, _ := f.cluster.Read().Toolset("docs")
	got, err := json.Marshal(manifest.ToolsetOf(stored).Spec)
	if want := kept + `{"tool":"crm/t"},{"tool":"wiki/move"}]}`; string(got) != want {
		t.Errorf("the tool set is %s, want %s (err %v)", got, want, err)
	}
}
