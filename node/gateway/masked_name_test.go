package gateway

import (
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestToolNameThatContainsTheCredentialRaisesAWarningUntilTheUpstreamIsEdited(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		listing := func(name string) *server {
			return &server{modern: true, pages: map[string]string{"": `"tools":[{"name":"` + name + `","inputSchema":{"type":"object"}}]`}}
		}
		r.upstream("u", listing("get_"+upstreamKey))
		r.upstream("other", listing("get_file_contents"))
		r.agent("A", "u").ask("tools/list", "").wants("get_****")
		r.agent("B", "other").ask("tools/list", "").wants("get_file_contents")
		got := r.gateway.Conditions()
		if len(got) != 1 || got[0].Name() != "credential/u:masking" || !strings.Contains(got[0].Remedy, "plainHeaders") {
			t.Errorf("the conditions are %+v, want one about u that names plainHeaders", got)
		}
		r.edit(func(u *raftfsm.Upstream) { u.PlainHeaders = map[string]string{"X-Mcp-Tools": "get_me"} })
		if got := r.gateway.Conditions(); len(got) > 0 {
			t.Errorf("after a change of the upstream the conditions are %+v, want none", got)
		}
	})
}
