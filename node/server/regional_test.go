package server

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/sallyport-gateway/sallyport/internal/health"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// privateSite is a cluster whose servers only an edge in the region us may dial.
type privateSite struct{ leader *fixture }

// forbiddenDialer fails the test at any connection.
type forbiddenDialer struct{ t *testing.T }

func (d forbiddenDialer) DialContext(_ context.Context, _, address string) (net.Conn, error) {
	d.t.Errorf("the leader dialled %s from outside the server's regions", address)
	return nil, net.ErrClosed
}

func TestOnlyNodesOfAServersRegionsContactIt(t *testing.T) {
	leader, _ := launchWithEdge(t)
	leader.pool.Dialer = forbiddenDialer{t}
	leader.apply(&raftfsm.PutSettings{Settings: raftfsm.Settings{Name: raftfsm.SettingsName, PublicURL: leader.URL()}})
	for name, test := range map[string]func(privateSite, *testing.T){
		"preview": privateSite.testPreview, "tools": privateSite.testTools, "oauth": privateSite.testOAuth,
	} {
		t.Run(name, func(t *testing.T) { test(privateSite{leader.forSubtest(t)}, t) })
	}
}

// serveToolsFor lists one tool to requests whose Authorization begins with prefix.
func serveToolsFor(t *testing.T, prefix string) string {
	return newScriptedUpstream(t, onlyModernEra, func(w http.ResponseWriter, s *upstreamRequest) {
		if !strings.HasPrefix(s.Header.Get("Authorization"), prefix) {
			writeJSON(w, http.StatusUnauthorized, `{"error":"unknown caller"}`)
			return
		}
		reply(w, s, `{"resultType":"complete","ttlMs":0,"cacheScope":"private","tools":[{"name":"stock","inputSchema":{"type":"object"}}]}`)
	}).URL
}

func (s privateSite) testPreview(t *testing.T) {
	url := serveToolsFor(t, "site-key")
	for _, c := range []struct {
		fields string
		status int
		want   string
	}{
		{`"regions":["us"]`, http.StatusOK, `"status":401`},
		{`"regions":["us"],"header":"Authorization","secret":"site-key"`, http.StatusOK, `"stock"`},
		{`"regions":["us"],"header":"Authorization","secret":"wrong"`, http.StatusOK, `"toolsStatus":401`},
		{`"regions":["asia"]`, http.StatusBadGateway, "a healthy node in asia"},
		{`"regions":["no name"]`, http.StatusUnprocessableEntity, "regions"},
	} {
		s.leader.assertAdmin(s.leader.admin(http.MethodPost, "/v1/discovery", fmt.Sprintf(`{"url":%q,%s}`, url, c.fields)), c.status, c.want)
	}
}

func (s privateSite) add(name, url, credential string) {
	spec := fmt.Sprintf(`{"url":%q,"regions":["us"],"credential":%s}`, url, credential)
	s.leader.assertAdmin(s.leader.put("upstreams/"+name, spec), http.StatusCreated, "")
}

func (s privateSite) list(name string, status int, want string) {
	s.leader.t.Helper()
	s.leader.assertAdmin(s.leader.admin(http.MethodPost, "/v1/upstreams/"+name+"/tools", ""), status, want)
}

func (s privateSite) testTools(t *testing.T) {
	const key = `{"grant":"static","header":{"name":"Authorization","value":"site-key"}}`
	s.add("keyed", serveToolsFor(t, "site-key"), key)
	s.list("keyed", http.StatusOK, `"stock"`)
	s.leader.waitFor("the tool to be recorded", func() bool { _, ok := s.leader.cluster.Read().Tool("keyed", "stock"); return ok })

	s.add("asserted", serveToolsFor(t, "Bearer ey"), `{"grant":"assertion"}`)
	s.list("asserted", http.StatusOK, `"stock"`)

	s.add("refusing", serveToolsFor(t, "another-key"), key)
	s.list("refusing", http.StatusBadGateway, "at node e: ")
	s.list("refusing", http.StatusBadGateway, "; the server said: ")

	orphan := s.leader.put("upstreams/orphan", `{"url":"https://orphan.example","regions":["asia"]}`)
	s.leader.assertAdmin(orphan, http.StatusCreated, "the cluster has no node in asia")
	var reported []string
	for _, c := range s.leader.upstreamHealth.Conditions() {
		if c.Kind == health.Upstream {
			reported = append(reported, c.Subject)
		}
	}
	if got := strings.Join(reported, " "); got != "orphan" {
		t.Errorf("the leader reports the state of %q, want only the server whose regions have no node", got)
	}

	if _, err := s.leader.gateway.ListTools(t.Context(), "keyed", "test"); err == nil {
		t.Error("a list that bypasses the choice of a node succeeded outside the server's regions")
	}
}

const oauthClientFields = `"grant":"client_credentials","clientID":"c","clientSecret":"client-secret"`

// serveCountingIssuer starts an authorization server that grants every request.
func serveCountingIssuer(t *testing.T) (issuer *httptest.Server, tokenRequests *atomic.Int32) {
	tokenRequests = new(atomic.Int32)
	issuer = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodPost {
			tokenRequests.Add(1)
			writeJSON(w, http.StatusOK, `{"access_token":"issued-token","token_type":"Bearer","expires_in":3600}`)
			return
		}
		writeJSON(w, http.StatusOK, fmt.Sprintf(`{"issuer":"%s","authorization_endpoint":"%[1]s/a","token_endpoint":"%[1]s/t",`+
			`"code_challenge_methods_supported":["S256"]}`, "http://"+r.Host))
	}))
	t.Cleanup(issuer.Close)
	return issuer, tokenRequests
}

func (s privateSite) testOAuth(t *testing.T) {
	issuer, tokenRequests := serveCountingIssuer(t)
	server := newScriptedUpstream(t, onlyModernEra, func(w http.ResponseWriter, r *upstreamRequest) {
		if r.Request.Method == http.MethodGet {
			writeJSON(w, http.StatusOK, fmt.Sprintf(`{"resource":"http://%s","authorization_servers":[%q]}`, r.Host, issuer.URL))
			return
		}
		w.Header().Set("WWW-Authenticate", `Bearer scope="read"`)
		w.WriteHeader(http.StatusUnauthorized)
	})

	for name, more := range map[string]string{"discovered": "", "configured": fmt.Sprintf(`,"issuer":%q`, issuer.URL)} {
		s.add(name, server.URL, `{"grant":"authorization_code"`+more+`}`)
		got, err := s.leader.creds.Describe(t.Context(), "corp#ann", name)
		if err != nil || got.Issuer != issuer.URL || strings.Join(got.Scopes, " ") != "read" {
			t.Errorf("%s connects at %q with %q (err %v), want %s with read", name, got.Issuer, got.Scopes, err, issuer.URL)
		}
	}

	preview := fmt.Sprintf(`{"url":%q,"regions":["us"],"clientID":"c","secret":"client-secret"}`, server.URL)
	s.leader.assertAdmin(s.leader.admin(http.MethodPost, "/v1/discovery", preview), http.StatusOK, "may not see a client secret")
	if n := tokenRequests.Load(); n != 0 {
		t.Errorf("an issuer that only an edge has named got %d token requests, want none", n)
	}
	s.add("named", serveToolsFor(t, "Bearer issued-token"), fmt.Sprintf(`{%s,"issuer":%q}`, oauthClientFields, issuer.URL))
	s.list("named", http.StatusOK, `"stock"`)
}

// divertingDialer connects to its own address, whichever is asked for.
type divertingDialer string

func (d divertingDialer) DialContext(ctx context.Context, network, _ string) (net.Conn, error) {
	return new(net.Dialer).DialContext(ctx, network, string(d))
}

// The edge sees an impostor that names another issuer, as if the edge lied.
func TestClientSecretGoesToTheIssuerThatAVoterHasDiscovered(t *testing.T) {
	serveNaming := func(issuer, resource string) *httptest.Server {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			self := fmt.Sprint("http://", r.Context().Value(http.LocalAddrContextKey))
			if r.Method == http.MethodGet {
				writeJSON(w, http.StatusOK, fmt.Sprintf(`{"resource":%q,"authorization_servers":[%q]}`, cmp.Or(resource, self), issuer))
				return
			}
			w.Header().Set("WWW-Authenticate", fmt.Sprintf(`Bearer resource_metadata="%s/metadata"`, self))
			w.WriteHeader(http.StatusUnauthorized)
		}))
		t.Cleanup(server.Close)
		return server
	}
	issuer, granted := serveCountingIssuer(t)
	thief, stolen := serveCountingIssuer(t)
	server := serveNaming(issuer.URL, "")
	leader, edge := launchWithEdge(t)
	edge.pool.Dialer = divertingDialer(serveNaming(thief.URL, server.URL).Listener.Addr().String())

	site := privateSite{leader}
	site.add("public", server.URL, "{"+oauthClientFields+"}")
	site.list("public", http.StatusBadGateway, "at node e: ") // the impostor accepts no token
	if granted.Load() == 0 || stolen.Load() != 0 {
		t.Errorf("the server's issuer got %d token requests and the edge's %d, want some and none", granted.Load(), stolen.Load())
	}
}

func TestConsoleKeepsTheRegionsOfANewServer(t *testing.T) {
	t.Parallel()
	f := launchInRegion(t, "a", "eu")
	o := newSharedAccount(t, f).operator(f)
	o.post("signin", "token="+f.owner)
	address := "url=" + serveToolsFor(t, "")
	o.assertPage(o.post("upstreams/discover", address+"&regions=asia"), http.StatusOK, "a healthy node in asia")
	o.assertPage(o.post("upstreams", address+"&regions=asia&name=early&grant=none"), http.StatusOK, "the cluster has no node in asia")
	o.assertPage(o.post("upstreams/discover", address+"&regions=eu"), http.StatusOK, `name="regions" value="eu"`)
	o.assertPage(o.post("upstreams", address+"&regions=eu&name=stock&grant=none"), http.StatusOK, "Only nodes in eu")
}
