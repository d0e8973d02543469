package gateway

import (
	"net/http"
	"testing"

	"github.com/sallyport-gateway/sallyport/api/auditrecord"
	"github.com/sallyport-gateway/sallyport/internal/mcp"
)

func TestClientsNameIsRecordedInAnyRegionAndReachesNoServer(t *testing.T) {
	for _, endpoint := range []string{"u", ""} {
		withRig(t, func(t *testing.T, r *rig) {
			s, c := r.upstream("u", &server{modern: true}), r.agent("A", endpoint)
			s.intercept = func(_ http.ResponseWriter, r *http.Request, _ serverMessage) bool {
				if name := r.Header.Get(mcp.HeaderClientName); name != "" {
					t.Errorf("the server got the client's name %q", name)
				}
				return false
			}
			c.prepare = func(r *http.Request) { r.Header.Set(mcp.HeaderClientName, mcp.EncodeHeaderValue("Éditeur")) }
			r.moveToAnotherRegion()
			c.call("t").wants(`"result"`)
			c.ask("tools/list", "").wants("inputSchema")
			for _, method := range []string{"tools/call", "tools/list"} {
				if got := c.recorded(auditrecord.KindUse, method); len(got) == 0 || got[0].ClientName != "Éditeur" {
					t.Errorf("the records of %s are %+v, want the client's name in them", method, got)
				}
			}
		})
	}
}
