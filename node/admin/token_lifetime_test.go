package admin

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/api/wire"
)

func TestEveryWayOfSettingAShortTokenLifetimeGetsAWarning(t *testing.T) {
	const path, short, warning = "/v1/clusters/default", `{"accessTokenLifetime":"5m"}`, "VS Code refreshes"
	b := newBench(t)
	b.wants(b.do(wire.RoleOwner, http.MethodPut, path, document(path, short)), http.StatusCreated, warning)
	for _, spec := range []string{short, `{"accessTokenLifetime":"6m"}`} {
		item := b.change(wire.RoleOwner, wire.PathChanges, changeBody(`"strict":true,`, document(path, spec))).Items[0]
		if want := spec == short; strings.Contains(fmt.Sprint(item.Warnings), warning) != want {
			t.Errorf("%s: got the warnings %q, want one about the lifetime: %t", spec, item.Warnings, want)
		}
	}
	b.wants(b.do(wire.RoleOwner, http.MethodPost, b.lastRollback(), `{}`), http.StatusOK, warning)
}
