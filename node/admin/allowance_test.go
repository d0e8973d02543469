package admin

import (
	"net/http"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/api/wire"
)

func TestOnlyOwnersCanExtendHowLongAPartitionedNodeServesCalls(t *testing.T) {
	const cluster, upstream, url = "/v1/clusters/default", "/v1/upstreams/u", `{"url":"https://u.example/mcp"`
	b := newBench(t)
	for _, step := range []struct {
		role       wire.Role
		path, spec string
		status     int
		says       string
	}{
		{wire.RoleSecurity, cluster, `{"onStale":{"serve":"1h"}}`, http.StatusForbidden, "spec.onStale"},
		{wire.RoleOperator, upstream, url + `,"onStale":{"serve":"1m"}}`, http.StatusForbidden, "more than refuse"},
		{wire.RoleOwner, cluster, `{"onStale":{"serve":"2h"}}`, http.StatusCreated, `"serve":"2h`},
		{wire.RoleSecurity, cluster, `{"onStale":{"serve":"1h"}}`, http.StatusOK, `"serve":"1h`},
		{wire.RoleOperator, upstream, url + `,"onStale":"refuse"}`, http.StatusCreated, `"onStale":"refuse"`},
		{wire.RoleOperator, upstream, url + `,"onStale":{"serve":"2h"}}`, http.StatusForbidden, "more than 1h"},
		{wire.RoleOperator, upstream, url + `,"onStale":{"serve":"30m"}}`, http.StatusOK, `"serve":"30m`},
		{wire.RoleOperator, upstream, url + `,"userData":true,"onStale":{"serve":"30m"}}`, http.StatusForbidden, "more than refuse"},
		{wire.RoleOwner, upstream, url + `,"userData":true,"onStale":{"serve":"30m"}}`, http.StatusOK, `"userData":true`},
		{wire.RoleOperator, upstream, url + `,"userData":true,"onStale":{"serve":"20m"}}`, http.StatusOK, `"serve":"20m`},
		{wire.RoleOperator, upstream, url + `}`, http.StatusForbidden, "more than 20m"},
		{wire.RoleSecurity, cluster, `{"onStale":"refuse"}`, http.StatusOK, "keep their own, longer spec.onStale: u"},
	} {
		b.wants(b.do(step.role, http.MethodPut, step.path, document(step.path, step.spec)), step.status, step.says)
	}
}

func TestCombiningADailyCapWithServingWhileStaleGetsAWarning(t *testing.T) {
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
		b.wants(b.do(wire.RoleOwner, http.MethodPost, wire.PathChanges, together), http.StatusOK, warning)
		for _, order := range [][]write{pair, {pair[1], pair[0]}} {
			b := newBench(t)
			for i, w := range order {
				body := b.do(wire.RoleOwner, http.MethodPut, w.path, document(w.path, w.spec)).body
				if got, want := strings.Contains(body, warning), i == 1; got != want {
					t.Errorf("write %d of %v has the warning: %t, want %t: %s", i+1, order, got, want, body)
				}
			}
		}
	}
}
