package api

import (
	"net/http"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/node/api/wire"
)

func TestPolicyCheckNamesOnlyTheObstaclesOfThatCall(t *testing.T) {
	b := newOffice(t, ada())
	b.put("/v1/upstreams/notes", `{"url":"https://notes.example/mcp","userData":true,"credential":{"grant":"authorization_code"}}`)
	b.put("/v1/upstreams/wiki", `{"url":"https://wiki.example/mcp"}`)
	b.put("/v1/policies/p", `{"allow":[{"users":["corp#00u7"],"tools":["notes/*","wiki/*","gone/*"]}]}`)
	wants := func(upstream, obstacle string) {
		t.Helper()
		question := `{"agent":"interactive","user":"ada.e","item":"t","upstream":"` + upstream + `"}`
		got := b.do(wire.RoleAuditor, "POST", wire.PathPolicyCheck, question)
		b.wants(got, http.StatusOK, `"allowed":true`)
		if _, found, _ := strings.Cut(got.body, `"obstacles"`); !strings.Contains(found, obstacle) || obstacle == "" && found != "" {
			t.Errorf("the obstacles at %s are %s, want %q", upstream, found, obstacle)
		}
	}
	wants("notes", "/connect/notes")
	wants("gone", "There is no upstream gone")
	b.do(wire.RoleOwner, "POST", wire.PathRevocations, `{"kind":"upstream","id":"notes"}`)
	wants("notes", "stopped the use of upstream notes")
	wants("wiki", "")
	b.do(wire.RoleOwner, "POST", wire.PathRevocations, `{"kind":"user","id":"ada.e"}`)
	wants("wiki", "access was revoked")
}
