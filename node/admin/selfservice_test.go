package admin

import (
	"net/http"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/api/wire"
)

func TestSettingSelfServiceRequiresTheSecurityRole(t *testing.T) {
	b := newBench(t)
	for _, c := range []struct {
		role        wire.Role
		agent, spec string
		status      int
		says        string
	}{
		{wire.RoleOperator, "Scripts", `{"selfService":"30d"}`, http.StatusForbidden, "spec.selfService"},
		{wire.RoleSecurity, "Scripts", `{"selfService":"30d"}`, http.StatusCreated, "720h"},
		{wire.RoleOperator, "Scripts", `{"selfService":"31d"}`, http.StatusForbidden, "spec.selfService"},
		{wire.RoleOperator, "Scripts", `{}`, http.StatusForbidden, "spec.selfService"},
		{wire.RoleOperator, "Scripts", `{"selfService":"30d","tools":"search"}`, http.StatusOK, "search"},
		{wire.RoleSecurity, "Scripts", `{"selfService":"366d"}`, http.StatusUnprocessableEntity, "between 1m and 365d"},
		{wire.RoleSecurity, "Scripts", `{"selfService":"1ns"}`, http.StatusUnprocessableEntity, "selfService"},
		{wire.RoleOwner, "interactive", `{"selfService":"30d"}`, http.StatusUnprocessableEntity, "needs no permit"},
	} {
		got := b.send(c.role, newPut("/v1/agents/"+c.agent, "", c.spec))
		if got.StatusCode != c.status || !strings.Contains(got.body, c.says) {
			t.Errorf("%s writes %s to %s: got %d %s, want %d and %q", c.role, c.spec, c.agent, got.StatusCode, got.body, c.status, c.says)
		}
	}
}
