package admin

import (
	"net/http"
	"testing"

	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestToolApprovalCoversOnlyTheReviewedDefinition(t *testing.T) {
	b := newProtectedBench(t, false)
	see := func(name string, digest byte) {
		b.apply(&raftfsm.PutTools{Upstream: "erp", Tools: []raftfsm.Tool{{Name: name, Digest: []byte{digest}}}})
	}
	approve := func(fields string) answer {
		return b.do(wire.RoleSecurity, "POST", "/v1/tools/approve", `{"upstream":"erp"`+fields+`}`)
	}
	wantApproved := func(name string, want byte) {
		t.Helper()
		if tool, _ := b.store.Read().Tool("erp", name); tool.Approved[0] != want {
			t.Errorf("the approved digest of %s is %x, want %x", name, tool.Approved, want)
		}
	}
	for digest := range byte(3) {
		see("run", 0x01+digest)
		see("other", 0x11+digest)
	}
	b.wants(b.do(wire.RoleViewer, "GET", "/v1/tools", ""), http.StatusOK, `"digest":"03"`)
	for _, fields := range []string{`,"digests":["02"]`, `,"names":["run"],"digests":[""]`, `,"names":["run","other"],"digests":["03"]`} {
		b.wants(approve(fields), http.StatusConflict, "review it again")
	}
	// Simulate a race: the definition of the tool "run" changes after the API has checked the approval, but before the approval is stored.
	b.store.before = func() { see("run", 0x04) }
	b.wants(approve(`,"digests":["03"]`), http.StatusConflict, "review it again")
	wantApproved("run", 0x01)

	b.wants(approve(`,"digests":["04"]`), http.StatusOK, `"approved":true`)
	wantApproved("run", 0x04)
	wantApproved("other", 0x11)
	b.wants(approve(""), http.StatusOK, `"name":"other"`)
	wantApproved("other", 0x13)
}
