package admin

import (
	"net/http"
	"testing"

	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestSharedAccountIsRefusedUntilTheUpgradeFinishes(t *testing.T) {
	const path = "/v1/upstreams/u"
	shared := document(path, `{"url":"https://crm.example/mcp","credential":{"grant":"authorization_code","shared":true}}`)
	b := newBenchAt(t, raftfsm.Level13-1)
	b.wants(b.do(wire.RoleOwner, http.MethodPut, path, shared), http.StatusConflict, "needs the upgrade")
	b.wants(b.do(wire.RoleOwner, http.MethodPost, wire.PathChanges, changeBody("", shared)), http.StatusConflict, "needs the upgrade")
	b.apply(&raftfsm.RaiseLevel{Level: raftfsm.Level13})
	b.wants(b.do(wire.RoleOwner, http.MethodPut, path, shared), http.StatusCreated, `"shared":true`)
}
