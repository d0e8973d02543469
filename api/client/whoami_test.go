package client

import (
	"testing"
	"time"
)

func TestWhoAmIEscapesThePathAndDecodesTheCaller(t *testing.T) {
	c, last, _ := serve(t, 200, "application/json", `{"agent":"A","user":"corp#alice","expires":"2026-12-24T05:16:51Z","upstreams":["crm"]}`)
	caller, err := c.WhoAmI(t.Context(), "/mcp/crm")
	if err != nil || caller.Agent != "A" || caller.User != "corp#alice" || caller.Expires.Year() != 2026 || len(caller.Upstreams) != 1 {
		t.Errorf("WhoAmI = %+v, %v, want agent A for corp#alice with an expiry and one upstream", caller, err)
	}
	if last.RequestURI != "/v1/whoami?path=%2Fmcp%2Fcrm" {
		t.Errorf("request = %s, want /v1/whoami with the escaped path", last.RequestURI)
	}
	c, last, _ = serve(t, 200, "application/json", `{"agent":"A","upstreams":[]}`)
	if caller, err := c.WhoAmI(t.Context(), ""); err != nil || caller.Expires != (time.Time{}) || last.RequestURI != "/v1/whoami" {
		t.Errorf("WhoAmI = %+v, %v from %s, want no expiry from /v1/whoami", caller, err, last.RequestURI)
	}
}
