package admin

import (
	"net/http"
	"testing"

	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestOnlyOwnersChangeAllowedOrigins(t *testing.T) {
	const path = "/v1/clusters/default"
	const listed = `"allowedOrigins":["https://chat.example"]`
	b := newBench(t)
	b.wants(b.do(wire.RoleSecurity, http.MethodPut, path, document(path, "{"+listed+"}")), http.StatusForbidden, "spec.allowedOrigins")
	b.wants(b.put(path, "{"+listed+"}"), http.StatusCreated, listed)
	b.wants(b.do(wire.RoleSecurity, http.MethodPut, path, document(path, `{"registration":true,`+listed+"}")), http.StatusOK, listed)
	b.wants(b.do(wire.RoleSecurity, http.MethodPut, path, document(path, "{}")), http.StatusForbidden, "spec.allowedOrigins")
	b.wants(b.do(wire.RoleSecurity, http.MethodDelete, path, ""), http.StatusForbidden, "spec.allowedOrigins")
}

func TestAllowedOriginsAreRefusedUntilTheUpgradeFinishes(t *testing.T) {
	const path = "/v1/clusters/default"
	listed := document(path, `{"allowedOrigins":["https://chat.example"]}`)
	b := newBenchAt(t, raftfsm.Level14-1)
	b.wants(b.do(wire.RoleOwner, http.MethodPut, path, listed), http.StatusConflict, "needs the upgrade")
	b.wants(b.do(wire.RoleOwner, http.MethodPost, wire.PathChanges, changeBody("", listed)), http.StatusConflict, "needs the upgrade")
	b.apply(&raftfsm.RaiseLevel{Level: raftfsm.Level14})
	b.wants(b.do(wire.RoleOwner, http.MethodPut, path, listed), http.StatusCreated, "https://chat.example")
}
