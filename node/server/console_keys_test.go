package server

import (
	"net/http"
	"testing"
)

func TestConsoleSealsAKeyInTheURLsPath(t *testing.T) {
	t.Parallel()
	f, p, o := newWiki(t)
	const first, second = "7Hq2mZ9xW4pL8vB3nR6t", "5Kd8sY1cV7gN3jT9wQ2e"
	server := newScriptedUpstream(t, onlyModernEra, serveSuccess)
	assertSent := func(key string) {
		t.Helper()
		f.assertAdmin(f.admin(http.MethodGet, "/v1/upstreams/crawler", ""), http.StatusOK, "/{key}/mcp")
		f.assertServes(f.protocols()["HTTP/2.0"], "crawler")
		calls := server.got("tools/call")
		if got, want := calls[len(calls)-1].URL.Path, "/"+key+"/mcp"; got != want {
			t.Errorf("the server got the path %s, want %s", got, want)
		}
	}
	p.apply("Policy", "policies/crawler", `{"cedar":"permit (principal, action, resource);"}`)
	added := o.post("upstreams", "name=crawler&grant=none&url="+server.URL+"/"+first+"/mcp")
	o.assertPage(added, http.StatusOK, "has a key, which is sealed")
	assertLacks(t, added, first)
	assertSent(first)

	preview := o.openSection("section=connection&name=crawler", "Time to wait")("url=" + server.URL + "/" + second + "/mcp")
	assertLacks(t, preview, second)
	o.assertPage(o.applyProposal(preview), http.StatusOK, "Server crawler is changed")
	assertSent(second)
}
