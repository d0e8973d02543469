package api

import (
	"net/http"
	"strings"
	"testing"
)

func TestOnlyOwnersLengthenAnAllowance(t *testing.T) {
	const cluster, upstream, url = "/v1/clusters/default", "/v1/upstreams/u", `{"url":"https://u.example/mcp"`
	b := newBench(t)
	for _, step := range []struct {
		role       Role
		path, spec string
		status     int
		says       string
	}{
		{RoleSecurity, cluster, `{"onStale":{"serve":"1h"}}`, http.StatusForbidden, "spec.onStale"},
		{RoleOperator, upstream, url + `,"onStale":{"serve":"1m"}}`, http.StatusForbidden, "more than refuse"},
		{RoleOwner, cluster, `{"onStale":{"serve":"2h"}}`, http.StatusCreated, `"serve":"2h`},
		{RoleSecurity, cluster, `{"onStale":{"serve":"1h"}}`, http.StatusOK, `"serve":"1h`},
		{RoleOperator, upstream, url + `,"onStale":"refuse"}`, http.StatusCreated, `"onStale":"refuse"`},
		{RoleOperator, upstream, url + `,"onStale":{"serve":"2h"}}`, http.StatusForbidden, "more than 1h"},
		{RoleOperator, upstream, url + `,"onStale":{"serve":"30m"}}`, http.StatusOK, `"serve":"30m`},
		{RoleOperator, upstream, url + `,"userData":true,"onStale":{"serve":"30m"}}`, http.StatusForbidden, "more than refuse"},
		{RoleOwner, upstream, url + `,"userData":true,"onStale":{"serve":"30m"}}`, http.StatusOK, `"userData":true`},
		{RoleOperator, upstream, url + `,"userData":true,"onStale":{"serve":"20m"}}`, http.StatusOK, `"serve":"20m`},
		{RoleOperator, upstream, url + `}`, http.StatusForbidden, "more than 20m"},
		{RoleSecurity, cluster, `{"onStale":"refuse"}`, http.StatusOK, "keep their own, longer spec.onStale: u"},
	} {
		b.wants(b.do(step.role, http.MethodPut, step.path, document(step.path, step.spec)), step.status, step.says)
	}
}

func TestCombiningADailyCapWithAnAllowanceGetsAWarning(t *testing.T) {
	type write struct{ path, spec string }
	const url, allowance = `{"url":"https://u.example/mcp",`, `"onStale":{"serve":"1m"}}`
	cluster, upstream := write{"/v1/clusters/default", "{" + allowance}, write{"/v1/upstreams/u", url + allowance}
	cappedAgent := write{"/v1/agents/A", `{"limits":{"perDay":5}}`}
	cappedUpstream := write{"/v1/upstreams/u", url + `"limits":{"perDay":5}}`}
	cappedTool := write{"/v1/upstreams/u", url + `"toolLimits":{"t":{"perDay":5}}}`}
	cappedUsers := write{"/v1/identityproviders/corp", `{"issuer":"https://idp.example","clientID":"c","userLimits":{"perDay":5}}`}
	const warning = "onStale does not apply to perDay"
	for _, pair := range [][]write{
		{cluster, cappedAgent}, {cluster, cappedUpstream}, {cluster, cappedTool}, {cluster, cappedUsers}, {upstream, cappedAgent},
	} {
		together := changeBody("", document(pair[0].path, pair[0].spec), document(pair[1].path, pair[1].spec))
		b := newBench(t)
		b.wants(b.do(RoleOwner, http.MethodPost, PathChanges, together), http.StatusOK, warning)
		for _, order := range [][]write{pair, {pair[1], pair[0]}} {
			b := newBench(t)
			for i, w := range order {
				body := b.do(RoleOwner, http.MethodPut, w.path, document(w.path, w.spec)).body
				if got, want := strings.Contains(body, warning), i == 1; got != want {
					t.Errorf("write %d of %v has the warning: %t, want %t: %s", i+1, order, got, want, body)
				}
			}
		}
	}
}
