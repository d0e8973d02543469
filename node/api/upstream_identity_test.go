package api

import (
	"net/http"
	"testing"
)

func TestOnlySecurityChoosesWhoReceivesAssertions(t *testing.T) {
	const path = "/v1/upstreams/u"
	b := newBench(t)
	for _, c := range []struct {
		role   Role
		spec   string
		status int
	}{
		{RoleOperator, `{"url":"https://a.example/mcp","credential":{"grant":"assertion"}}`, http.StatusForbidden},
		{RoleOperator, `{"url":"https://a.example/mcp"}`, http.StatusCreated},
		{RoleOperator, `{"url":"https://a.example/mcp","credential":{"assertion":{}}}`, http.StatusForbidden},
		{RoleSecurity, `{"url":"https://a.example/mcp","credential":{"assertion":{"claims":["name"]}}}`, http.StatusUnprocessableEntity},
		{RoleSecurity, `{"url":"https://a.example/mcp?t=1","credential":{"grant":"assertion"}}`, http.StatusOK},
		{RoleOperator, `{"url":"https://a.example/mcp?t=1","timeout":"1m","credential":{"grant":"assertion"}}`, http.StatusOK},
		{RoleOperator, `{"url":"https://a.example/mcp?t=2","credential":{"grant":"assertion"}}`, http.StatusForbidden},
		{RoleOperator, `{"url":"https://a.example/mcp","credential":{"grant":"assertion"}}`, http.StatusForbidden},
		{RoleOperator, `{"url":"https://a.example/other?t=1","credential":{"grant":"assertion"}}`, http.StatusForbidden},
		{RoleOperator, `{"url":"https://a.example/mcp?t=1","caCert":` + authority(t) + `,"credential":{"grant":"assertion"}}`, 403},
		{RoleOperator, `{"url":"https://a.example/mcp?t=1","credential":{"grant":"assertion","assertion":{"claims":["email"]}}}`, 403},
		{RoleSecurity, `{"url":"https://a.example/mcp","credential":{"assertion":{}}}`, http.StatusOK},
	} {
		if got := b.do(c.role, http.MethodPut, path, document(path, c.spec)); got.StatusCode != c.status {
			t.Errorf("%s writes %s: got %d %s, want %d", c.role, c.spec, got.StatusCode, got.body, c.status)
		}
	}
	b.wants(b.do(RoleViewer, http.MethodGet, path, ""), http.StatusOK, `"assertion":{}`)
}
