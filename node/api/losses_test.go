package api

import (
	"net/http"
	"testing"

	"github.com/sallyport-gateway/sallyport/node/api/wire"
)

func TestResponsesHaveLossesAsTextsAndValues(t *testing.T) {
	const want = `"destroys":["1 connected account after 7 days"],"losses":[{"kind":"connected_account","count":1,"setAside":true}]`
	for _, c := range []struct{ method, path, body string }{
		{http.MethodPost, wire.PathChanges, changeBody("", movedUpstream())},
		{http.MethodPut, "/v1/upstreams/u", movedUpstream()},
	} {
		b := newBench(t)
		b.connect("rt")
		b.wants(b.do(wire.RoleOwner, c.method, c.path+"?dryRun=true", c.body), http.StatusOK, want)
		b.wants(b.do(wire.RoleOwner, c.method, c.path, c.body), http.StatusOK, want)
		b.wants(b.do(wire.RoleOwner, http.MethodGet, wire.PathRevisions, ""), http.StatusOK, want)
	}
}
