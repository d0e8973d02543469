package admin

import (
	"net/http"
	"testing"

	"github.com/sallyport-gateway/sallyport/api/wire"
)

func TestChoosingWhoReceivesAssertionsRequiresTheSecurityRole(t *testing.T) {
	const path = "/v1/upstreams/u"
	b := newBench(t)
	for _, c := range []struct {
		role   wire.Role
		spec   string
		status int
	}{
		{wire.RoleOperator, `{"url":"https://a.example/mcp","credential":{"grant":"assertion"}}`, http.StatusForbidden},
		{wire.RoleOperator, `{"url":"https://a.example/mcp"}`, http.StatusCreated},
		{wire.RoleOperator, `{"url":"https://a.example/mcp","credential":{"assertion":{}}}`, http.StatusForbidden},
		{wire.RoleSecurity, `{"url":"https://a.example/mcp","credential":{"assertion":{"claims":["name"]}}}`, http.StatusUnprocessableEntity},
		{wire.RoleSecurity, `{"url":"https://a.example/mcp?t=1","credential":{"grant":"assertion"}}`, http.StatusOK},
		{wire.RoleOperator, `{"url":"https://a.example/mcp?t=1","timeout":"1m","credential":{"grant":"assertion"}}`, http.StatusOK},
		{wire.RoleOperator, `{"url":"https://a.example/mcp?t=2","credential":{"grant":"assertion"}}`, http.StatusForbidden},
		{wire.RoleOperator, `{"url":"https://a.example/mcp","credential":{"grant":"assertion"}}`, http.StatusForbidden},
		{wire.RoleOperator, `{"url":"https://a.example/other?t=1","credential":{"grant":"assertion"}}`, http.StatusForbidden},
		{wire.RoleOperator, `{"url":"https://a.example/mcp?t=1","caCert":` + newCACert(t) + `,"credential":{"grant":"assertion"}}`, 403},
		{wire.RoleOperator, `{"url":"https://a.example/mcp?t=1","credential":{"grant":"assertion","assertion":{"claims":["email"]}}}`, 403},
		{wire.RoleSecurity, `{"url":"https://a.example/mcp","credential":{"assertion":{"groups":["corp#a"]}}}`, http.StatusUnprocessableEntity},
		{wire.RoleSecurity, `{"url":"https://a.example/mcp","credential":{"assertion":{"claims":["groups"],"groups":["a"]}}}`, 422},
		{wire.RoleSecurity, `{"url":"https://a.example/mcp","credential":{"assertion":{"claims":["groups"],"groups":["corp#a"]}}}`, 200},
		{wire.RoleOperator, `{"url":"https://a.example/mcp","credential":{"assertion":{"claims":["groups"],"groups":["corp#*"]}}}`, 403},
		{wire.RoleSecurity, `{"url":"https://a.example/mcp","credential":{"assertion":{}}}`, http.StatusOK},
	} {
		if got := b.do(c.role, http.MethodPut, path, document(path, c.spec)); got.StatusCode != c.status {
			t.Errorf("%s writes %s: got %d %s, want %d", c.role, c.spec, got.StatusCode, got.body, c.status)
		}
	}
	b.wants(b.do(wire.RoleViewer, http.MethodGet, path, ""), http.StatusOK, `"assertion":{}`)
}

func TestOnlyOwnersConfigureCloudIdentities(t *testing.T) {
	const path, key = "/v1/upstreams/u", `"clientID":"AKIAIOSFODNN7EXAMPLE","clientSecret":`
	aws := func(url, role, more string) string {
		return `{"url":"` + url + `","credential":{"grant":"aws_sigv4",` + more +
			`"aws":{"region":"eu-west-1","service":"lambda","role":"arn:aws:iam::123456789012:role/` + role + `"}}}`
	}
	google := func(fields string) string {
		return `{"url":"https://a.example/mcp","credential":{"grant":"google_id_token",` + fields + `}}`
	}
	b := newBench(t)
	for _, c := range []struct {
		role   wire.Role
		spec   string
		status int
		says   string
	}{
		{wire.RoleSecurity, aws("https://a.example/mcp", "mcp", ""), http.StatusForbidden, "cloud identity"},
		{wire.RoleOwner, aws("https://a.example/mcp", "mcp", key+`"canary",`), http.StatusCreated, ""},
		{wire.RoleOperator, aws("https://a.example/mcp", "mcp", key+`"rotated-canary",`), http.StatusOK, ""},
		{wire.RoleSecurity, aws("https://a.example/mcp", "admin", key+`{"set":true},`), http.StatusForbidden, "cloud identity"},
		{wire.RoleSecurity, aws("https://a.example/other", "mcp", key+`{"set":true},`), http.StatusForbidden, "cloud identity"},
		{wire.RoleSecurity, aws("https://a.example/mcp", "mcp", ""), http.StatusForbidden, "cloud identity"},
		{
			wire.RoleOperator, `{"url":"https://a.example/mcp","credential":{"grant":"client_credentials",` + key + `{"set":true}}}`, 422,
			"grant has",
		},
		{wire.RoleOwner, aws("https://a.example:443/mcp", "mcp", ""), 422, "default port"},
		{wire.RoleOwner, aws("https://a.example/mcp", "", ""), 422, "ARN of a role"},
		{wire.RoleOwner, aws("https://a.example/mcp", "mcp", `"clientSecret":"s",`), 422, "id of the access key"},
		{wire.RoleOwner, aws("https://a.example/mcp", "mcp", `"headers":[{"name":"X-Amz-Date","value":"1"}],`), 422, "part of the signature"},
		{wire.RoleOwner, `{"url":"https://a.example/mcp","credential":{"grant":"aws_sigv4"}}`, 422, "must be a region"},
		{wire.RoleOwner, `{"url":"https://a.example/mcp","credential":{"aws":{"region":"r","service":"s"}}}`, 422, "belongs to grant: aws_sigv4"},
		{wire.RoleOwner, google(`"google":{"serviceAccount":"a@p.example"}`), 422, "unless privateKey is given"},
		{wire.RoleOwner, google(`"google":{"serviceAccount":"a@p.example"},"privateKey":"{}"`), 422, "private_key of the service account"},
	} {
		b.wants(b.do(c.role, http.MethodPut, path, document(path, c.spec)), c.status, c.says)
	}
	b.wantsHidden("canary")
}
