package server

import (
	"encoding/pem"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/sallyport-gateway/sallyport/node/credential/credentialparts"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// The test makes several calls, to cover both a new and a reused connection to the upstream.
func TestCredentialsAreInjectedOverHTTP2(t *testing.T) {
	t.Parallel()
	f := launch(t)
	seen := make(chan string, 16)
	s := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		seen <- r.Proto + " " + r.Header.Get("X-Api-Key") + " " + r.URL.RawQuery
		if _, err := io.Copy(io.Discard, r.Body); err != nil {
			return
		}
		w.Header().Set("Content-Type", "application/json")
		if r.Header.Get("Mcp-Method") == "server/discover" {
			fmt.Fprint(w, `{"jsonrpc":"2.0","id":"probe","result":{"resultType":"complete","supportedVersions":["2026-07-28"],"capabilities":{}}}`)
			return
		}
		fmt.Fprint(w, `{"jsonrpc":"2.0","id":1,"result":{"resultType":"complete","content":[]}}`)
	}))
	s.EnableHTTP2 = true
	s.StartTLS()
	t.Cleanup(s.Close)
	upstream := raftfsm.Upstream{
		Name: "secure", URL: s.URL, Query: "key=" + raftfsm.Hidden, Grant: raftfsm.GrantStatic, Header: "X-Api-Key",
		CACert: pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: s.Certificate().Raw}),
	}
	query, err := credentialparts.Seal(f.cluster.Keys(), f.cluster.Read(), &upstream, raftfsm.SubjectURL,
		credentialparts.Values{Query: "key=k"})
	if err != nil {
		t.Fatal(err)
	}
	key, err := credentialparts.Seal(f.cluster.Keys(), f.cluster.Read(), &upstream, raftfsm.SubjectGateway,
		credentialparts.Values{Main: "k3y"})
	if err != nil {
		t.Fatal(err)
	}
	f.apply(&raftfsm.PutUpstream{Upstream: upstream, Credential: key, Query: query})
	rt := f.protocols()["HTTP/3.0"]
	for range 3 {
		if resp, body := f.do(rt, f.modern("secure", "1", "t", "{}")); resp.StatusCode != http.StatusOK || body == "" {
			t.Fatalf("status %d, want 200 with a body: %s", resp.StatusCode, body)
		}
	}
	// The upstream receives four requests: the gateway's probe for its MCP revision, and the three calls.
	for range 4 {
		if got := <-seen; got != "HTTP/2.0 k3y key=k" {
			t.Fatalf("the upstream received %q, want HTTP/2.0 with the header and the query", got)
		}
	}
}
