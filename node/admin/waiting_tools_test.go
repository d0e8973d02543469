package admin

import (
	"net/http"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestReportsSayWhichToolWaitsAndWhyUntilItIsAccepted(t *testing.T) {
	const reason = "the server may have renamed refund, which is named in policy off-"
	b := newReportBench(t)
	b.wants(b.give(wire.RoleOwner, `"role":"bots",`+wholeServer), http.StatusOK, "")
	b.wants(b.switchDeskTool("off", "refund"), http.StatusOK, "")
	b.apply(&raftfsm.PutTools{
		Time: 1, Upstream: "desk", Gone: []string{"refund"},
		Tools: []raftfsm.Tool{{Name: "repay", Digest: []byte{1}, ListedWithout: []string{"refund"}}},
	})
	reports := func() map[string]answer {
		const call = `{"agent":"B","upstream":"desk","action":"tools/call","item":"repay"}`
		return map[string]answer{
			"list":   b.do(wire.RoleOwner, http.MethodGet, "/v1/tools?changed=true", ""),
			"report": b.do(wire.RoleOwner, http.MethodGet, wire.PathToolReport+"?tool=desk/repay", ""),
			"doctor": b.do(wire.RoleOwner, http.MethodGet, wire.PathHealth, ""),
			"check":  b.do(wire.RoleOwner, http.MethodPost, wire.PathPolicyCheck, call),
		}
	}
	for name, got := range reports() {
		if !strings.Contains(got.body, reason) {
			t.Errorf("the %s is %s, want it to say %q", name, got.body, reason)
		}
	}
	if got := b.do(wire.RoleOwner, http.MethodGet, "/v1/tools", ""); strings.Contains(got.body, `"upstream":"desk","name":"refund"`) {
		t.Errorf("the list of tools is %s, want it without the tool that has gone", got.body)
	}
	b.wants(b.do(wire.RoleOwner, http.MethodPost, "/v1/tools/approve", `{"upstream":"desk"}`), http.StatusOK, "repay")
	for name, got := range reports() {
		if strings.Contains(got.body, reason) {
			t.Errorf("after the approval, the %s is %s, want no tool to wait", name, got.body)
		}
	}
}

func TestChangeWarnsIfItReleasesAWaitingToolWithoutItsRestriction(t *testing.T) {
	const warning = "everybody with access can then call export, repay without review"
	redaction := func(tool string) string {
		return document("/v1/redactions/r", `{"classes":["email"],"upstreams":["desk"],"tools":["`+tool+`"]}`)
	}
	b := newReportBench(t)
	b.change(wire.RoleOwner, wire.PathChanges, changeBody("", redaction("refund")))
	b.apply(&raftfsm.PutTools{Time: 1, Upstream: "desk", Gone: []string{"refund"}, Tools: []raftfsm.Tool{
		{Name: "export", Digest: []byte{1}, ListedWithout: []string{"refund"}},
		{Name: "repay", Digest: []byte{1}, ListedWithout: []string{"refund"}},
	}})
	b.wants(b.do(wire.RoleOwner, http.MethodGet, wire.PathHealth, ""), http.StatusOK, "refund is no longer listed")
	const deletion = `{"strict":true,"delete":[{"kind":"Redaction","name":"r"}]}`
	b.wants(b.do(wire.RoleOwner, http.MethodPost, wire.PathChanges, deletion), http.StatusUnprocessableEntity, warning)
	b.wants(b.switchDeskTool("off", "export"), http.StatusOK, "")
	b.wants(b.do(wire.RoleOwner, http.MethodPost, wire.PathChanges, deletion), http.StatusUnprocessableEntity, "call repay without review")
	b.wants(b.do(wire.RoleOwner, http.MethodPost, wire.PathChanges, changeBody(`"strict":true,`, redaction("repay"))), http.StatusOK, "")
}
