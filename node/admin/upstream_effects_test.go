package admin

import (
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/api/wire"
)

func TestOnlyOwnersChangeTheTargetOfATokenExchangeOrCloudRole(t *testing.T) {
	const (
		path     = "/v1/upstreams/u"
		exchange = `"url":"https://a.example/hr","credential":{"grant":"token_exchange","tokenURL":"https://login.example/token"`
		hr       = exchange + `,"resource":"api://hr","scopes":["api://hr/.default"]`
		aws      = `"url":"https://a.example/hr","credential":{"grant":"aws_sigv4",` +
			`"aws":{"region":"eu-west-1","service":"lambda","role":"arn:aws:iam::123456789012:role/mcp"}`
		google = `"url":"https://a.example/hr","credential":{"grant":"google_id_token","google":{"serviceAccount":"a@p.example",` +
			`"provider":"projects/1/locations/global/workloadIdentityPools/p/providers/p"}`
		header = `,"headers":[{"name":"X-Tenant","value":"hr"}]`
	)
	b := newBench(t)
	for _, c := range []struct {
		before, after string
		status        int
	}{
		{hr, strings.Replace(hr, `"api://hr"`, `"api://payroll"`, 1), 403},
		{hr, strings.Replace(hr, "hr/.default", "payroll/.default", 1), 403},
		{hr, strings.Replace(hr, "example/hr", "example/v2", 1), 200},
		// A token exchange sends the upstream's URL as the OAuth resource parameter, so even a change of the URL's path needs an owner.
		{exchange, strings.Replace(exchange, "example/hr", "example/payroll", 1), 403},
		{exchange, exchange + `,"omitResource":true`, 403},
		{exchange, exchange + `,"presentedToken":true`, 403},
		{hr + header, hr + strings.Replace(header, "hr", "payroll", 1), 403},
		{hr + header, `"timeout":"5s",` + hr + header, 200},
		{aws, aws + header, 403},
		{aws + header, aws, 403},
		{aws + header, aws + strings.Replace(header, "hr", "payroll", 1), 403},
		{aws + header, `"timeout":"5s",` + aws + header, 200},
		{google, google + `,"tokenHeader":{"name":"X-Serverless-Authorization"}`, 403},
	} {
		put := func(role wire.Role, spec string) answer {
			return b.do(role, "PUT", path, document(path, "{"+spec+"}}"))
		}
		b.do(wire.RoleOwner, "DELETE", path, "")
		b.wants(put(wire.RoleOwner, c.before), 201, "")
		if got := put(wire.RoleOperator, c.after); got.StatusCode != c.status {
			t.Errorf("an operator changes %s to %s: got %d %s, want %d", c.before, c.after, got.StatusCode, got.body, c.status)
		}
		b.wants(put(wire.RoleOwner, c.after), 200, "")
	}
}
