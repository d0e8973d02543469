package server

import (
	"crypto/rand"
	"encoding/base64"
	"fmt"
	"net/http"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// tokenLike issues a gateway token for the agent "A". The given function edits the token's record before it is stored.
func (f *fixture) tokenLike(change func(*raftfsm.GatewayToken)) string {
	f.t.Helper()
	secret, hash, err := crypto.NewToken(crypto.GatewayToken)
	if err != nil {
		f.t.Fatal(err)
	}
	token := raftfsm.GatewayToken{ID: rand.Text(), Agent: "A", Hash: hash}
	change(&token)
	f.apply(&raftfsm.PutGatewayToken{Token: token})
	return secret.ExposeString()
}

func TestMCPEndpointRequiresAValidToken(t *testing.T) {
	t.Parallel()
	f := launch(t)
	u := newScriptedUpstream(t, onlyModernEra, serveSuccess)
	f.upstream("u", u.URL)
	foreign, _, err := crypto.NewToken(crypto.GatewayToken)
	if err != nil {
		t.Fatal(err)
	}
	adminText, err := os.ReadFile(f.AdminTokenPath())
	if err != nil {
		t.Fatal(err)
	}
	admin := strings.TrimSpace(string(adminText))
	revokedID, revoked := f.issue("A")
	f.revoke(raftfsm.RevokeToken, revokedID)
	f.apply(&raftfsm.PutAgent{Agent: raftfsm.Agent{Name: "Gone", Roles: []string{"r"}}})
	_, deleted := f.issue("Gone")
	f.apply(&raftfsm.DeleteAgent{Name: "Gone", RevocationID: "gone"})
	f.apply(&raftfsm.PutAgent{Agent: raftfsm.Agent{Name: "Gone", Roles: []string{"r"}}})
	expired := f.tokenLike(func(g *raftfsm.GatewayToken) { g.ExpireTime = time.Now().Add(-time.Second).UnixMilli() })
	other := f.tokenLike(func(g *raftfsm.GatewayToken) { g.Upstreams = []string{"v", "w"} })
	for name, c := range map[string]struct {
		authorization string
		words         string
	}{
		"none":               {"", "Authorization: Bearer spt_..."},
		"basic":              {"Basic " + base64.StdEncoding.EncodeToString([]byte("spt:"+f.token)), "one bearer token"},
		"nothing behind":     {"Bearer", "one bearer token"},
		"blank":              {"Bearer  ", "not valid"},
		"not a token":        {"Bearer hunter2", "mistyped or cut off"},
		"cut off":            {"Bearer " + f.token[:len(f.token)-1], "mistyped or cut off"},
		"one digit more":     {"Bearer " + f.token + "0", "mistyped or cut off"},
		"in another case":    {"Bearer " + strings.ToUpper(f.token), "mistyped or cut off"},
		"another kind":       {"Bearer spa_" + strings.TrimPrefix(f.token, "spt_"), "not valid"},
		"two in one":         {"Bearer " + f.token + ", Bearer " + f.token, "mistyped or cut off"},
		"of a service":       {"Bearer ghp_" + strings.Repeat("a", 36), "copy it again or get a new one"},
		"of another cluster": {"Bearer " + foreign.ExposeString(), "this cluster did not issue it"},
		"expired":            {"Bearer " + expired, "sallyport token issue"},
		"revoked":            {"Bearer " + revoked, "revoked"},
		"deleted":            {"Bearer " + deleted, "get a new token"},
		"an admin's":         {"Bearer " + admin, "admin tokens work on /v1 only"},
	} {
		for proto, rt := range f.protocols() {
			for _, method := range []string{http.MethodPost, http.MethodGet, http.MethodDelete} {
				r := f.modern("u", "1", "t", "{}", "Authorization", c.authorization)
				if method != http.MethodPost {
					r = f.request(method, "u", "", "Authorization", c.authorization)
				}
				resp, body := f.do(rt, r)
				assertResponse(t, resp, body, http.StatusUnauthorized, 0, c.words)
				challenge := `Bearer error="invalid_token"`
				if name == "none" {
					challenge = "Bearer"
				}
				if got := resp.Header.Get("WWW-Authenticate"); got != challenge || strings.Contains(strings.ReplaceAll(body, "spt_...", ""), "spt_") {
					t.Errorf("%s over %s: challenge = %q, want %q and no token in the body: %s", name, proto, got, challenge, body)
				}
			}
		}
	}
	rt := f.protocols()["HTTP/1.1"]
	twice := f.modern("u", "1", "t", "{}")
	twice.Header["Authorization"] = append(twice.Header["Authorization"], "Bearer "+f.token)
	resp, body := f.do(rt, twice)
	assertThat(t, "the challenge invalid_request", resp.Header.Get("WWW-Authenticate") == `Bearer error="invalid_request"`, resp.Header)
	resp.Header.Del("WWW-Authenticate")
	assertResponse(t, resp, body, http.StatusBadRequest, 0, "more than one Authorization header")
	query := f.modern("u", "1", "t", "{}", "Authorization", "")
	query.URL.RawQuery = "access_token=" + f.token
	resp, body = f.do(rt, query)
	assertResponse(t, resp, body, http.StatusUnauthorized, 0, "the request has no token")
	resp, body = f.do(rt, f.modern("u", "1", "t", "{}", "Authorization", "Bearer "+other))
	assertResponse(t, resp, body, http.StatusOK, 1001, "use a token that is")
	assertThat(t, "no request with a bad token to reach the upstream", len(u.got("")) == 0)
	assertThat(t, "no token in the log", !strings.Contains(f.logs.String(), f.token) && !strings.Contains(f.logs.String(), "hunter2"))

	admins := f.request(http.MethodGet, "u", "")
	admins.URL.Path = "/v1/upstreams"
	resp, body = f.do(rt, admins)
	assertResponse(t, resp, body, http.StatusUnauthorized, 0, "this is a gateway token, which is valid only at /mcp")
	resp, body = f.do(rt, f.modern("none", "1", "t", "{}"))
	assertResponse(t, resp, body, http.StatusNotFound, 0, "check the name, or use /mcp")
	resp, _ = f.do(rt, f.modern("u", "1", "t", "{}", "Authorization", "bEaReR "+f.token))
	assertThat(t, "200 for a Bearer scheme in another case", resp.StatusCode == http.StatusOK, resp.StatusCode)
	f.assertServes(rt, "u")
}

// session builds an encrypted MCP session id with the given content, as the gateway would issue it to an agent for an upstream.
func (f *fixture) session(agent, upstream, content string) string {
	f.t.Helper()
	u, ok := f.cluster.Read().Upstream(upstream)
	if !ok {
		f.t.Fatal("the upstream is not in the state")
	}
	id := strings.Join([]string{agent, upstream, u.URL, ""}, " ")
	sealed, err := f.cluster.Keys().Named(raftfsm.KeyringSession).Seal(crypto.SecretString(content), crypto.Binding{Kind: "session", ID: id})
	if err != nil {
		f.t.Fatal(err)
	}
	return base64.RawURLEncoding.EncodeToString(sealed)
}

// Every invalid session id gets 404, which tells the client to start a new session.
func TestSessionIDWorksOnlyForItsAgentAndUpstream(t *testing.T) {
	t.Parallel()
	f := launch(t)
	u := newScriptedUpstream(t, onlyLegacyEra, serveSuccess)
	f.upstream("u", u.URL)
	f.upstream("v", u.URL)
	rt := f.protocols()["HTTP/3.0"]
	good := f.openSession(rt, "u")
	assertThat(t, "a sealed session id that hides the upstream's", !strings.Contains(good, "upstream-session") && len(good) > 40, good)
	f.apply(&raftfsm.PutAgent{Agent: raftfsm.Agent{Name: "B", Roles: []string{"r"}}})
	_, tokenB := f.issue("B")
	// Sallyport 0.3 put an expiry ("e") into session ids. The gateway now ignores it, so this long-expired id must work.
	fresh := fmt.Sprintf(`{"u":"upstream-session","v":"2025-11-25","i":%d,"e":1}`, f.cluster.Read().Index())
	resp, body := f.do(rt, f.legacy("u", f.session("A", "u", fresh), "1", "tools/call", `{"name":"t"}`))
	if resp.StatusCode != http.StatusOK || !strings.Contains(body, "done") {
		t.Fatalf("call with a correctly sealed session = %d %s, want 200 with \"done\"", resp.StatusCode, body)
	}
	before := len(u.got(""))
	middle := []byte(good)
	middle[len(middle)/2] ^= 1
	for name, c := range map[string]struct {
		upstream, session string
		header            []string
	}{
		"forged":                  {"u", "c2Vzc2lvbg", nil},
		"the upstream's own":      {"u", "upstream-session", nil},
		"cut":                     {"u", good[:len(good)-2], nil},
		"altered":                 {"u", string(middle), nil},
		"with padding":            {"u", good + "==", nil},
		"far too long":            {"u", strings.Repeat("A", 8<<10), nil},
		"of another agent":        {"u", good, []string{"Authorization", "Bearer " + tokenB}},
		"for another upstream":    {"v", good, nil},
		"sealed, but no session":  {"u", f.session("A", "u", `[]`), nil},
		"sealed for another kind": {"u", strings.Replace(good, "A", "B", 1), nil},
	} {
		for _, r := range []*http.Request{
			f.legacy(c.upstream, c.session, "1", "tools/call", `{"name":"t"}`, c.header...),
			f.request(http.MethodGet, c.upstream, "", append([]string{"Accept", "text/event-stream", "Mcp-Session-Id", c.session}, c.header...)...),
			f.request(http.MethodDelete, c.upstream, "", append([]string{"Mcp-Session-Id", c.session}, c.header...)...),
		} {
			resp, body := f.do(rt, r)
			assertResponse(t, resp, body, http.StatusNotFound, 0, "initialize a new session")
			if t.Failed() {
				t.Fatalf("the failure above is for the case %q", name)
			}
		}
	}
	assertThat(t, "no request with a bad session to reach the upstream", len(u.got("")) == before)

	f.revoke(raftfsm.RevokeAgent, "A")
	_, f.token = f.issue("A")
	resp, body = f.do(rt, f.legacy("u", good, "1", "tools/call", `{"name":"t"}`))
	assertResponse(t, resp, body, http.StatusNotFound, 0, "initialize a new session")
	again := f.openSession(rt, "u")
	f.apply(&raftfsm.DeleteAgent{Name: "A", RevocationID: "again"})
	f.apply(&raftfsm.PutAgent{Agent: raftfsm.Agent{Name: "A", Roles: []string{"r"}}})
	_, f.token = f.issue("A")
	resp, body = f.do(rt, f.legacy("u", again, "1", "tools/call", `{"name":"t"}`))
	assertResponse(t, resp, body, http.StatusNotFound, 0, "initialize a new session")
}

func TestCursorsAndRequestStatesWorkOnlyForTheirCaller(t *testing.T) {
	t.Parallel()
	f := launch(t)
	u := newScriptedUpstream(t, onlyModernEra, func(w http.ResponseWriter, s *upstreamRequest) {
		switch s.Method {
		case "tools/list", "prompts/list":
			if strings.Contains(s.Body, `"cursor":"their-cursor"`) {
				reply(w, s, `{"resultType":"complete","tools":[],"prompts":[]}`)
				return
			}
			reply(w, s, `{"resultType":"complete","tools":[],"prompts":[],"nextCursor":"their-cursor"}`)
		default:
			if strings.Contains(s.Body, `"requestState":"their-state"`) {
				reply(w, s, done)
				return
			}
			reply(w, s, `{"resultType":"input_required","inputRequests":{},"requestState":"their-state"}`)
		}
	})
	f.upstream("u", u.URL)
	f.upstream("v", u.URL)
	f.apply(&raftfsm.PutAgent{Agent: raftfsm.Agent{Name: "B", Roles: []string{"r"}}})
	_, tokenB := f.issue("B")
	asB := []string{"Authorization", "Bearer " + tokenB}
	rt := f.protocols()["HTTP/2.0"]
	handedOut := func(body, member string) string {
		t.Helper()
		_, after, ok := strings.Cut(body, `"`+member+`":"`)
		text, _, _ := strings.Cut(after, `"`)
		if !ok || text == "" || strings.Contains(body, "their-") {
			t.Fatalf("response = %s, want a sealed value in place of the upstream's", body)
		}
		return text
	}
	_, body := f.do(rt, f.message("u", "1", "tools/list", ""))
	cursor := handedOut(body, "nextCursor")
	_, body = f.do(rt, f.modern("u", "1", "t", "{}"))
	state := handedOut(body, "requestState")
	with := func(upstream, tool, state string, header ...string) *http.Request {
		return f.message(upstream, "2", "tools/call", `"name":"`+tool+`","arguments":{},"requestState":"`+state+`"`, header...)
	}
	before := len(u.got(""))
	for name, r := range map[string]*http.Request{
		"cursor of another agent":    f.message("u", "2", "tools/list", `"cursor":"`+cursor+`"`, asB...),
		"cursor of another upstream": f.message("v", "2", "tools/list", `"cursor":"`+cursor+`"`),
		"cursor of another list":     f.message("u", "2", "prompts/list", `"cursor":"`+cursor+`"`),
		"cursor altered":             f.message("u", "2", "tools/list", `"cursor":"x`+cursor[1:]+`"`),
		"cursor of the upstream":     f.message("u", "2", "tools/list", `"cursor":"their-cursor"`),
		"cursor that is a state":     f.message("u", "2", "tools/list", `"cursor":"`+state+`"`),
		"state of another agent":     with("u", "t", state, asB...),
		"state of another upstream":  with("v", "t", state),
		"state of another tool":      with("u", "other", state),
		"state altered":              with("u", "t", state[:len(state)-3]+"abc"),
		"state of the upstream":      with("u", "t", "their-state"),
		"state that is empty":        with("u", "t", ""),
		"state that is a cursor":     with("u", "t", cursor),
	} {
		resp, body := f.do(rt, r)
		a := decode(t, body)
		assertThat(
			t, "error -32602 \"this gateway did not issue it\" for "+name,
			resp.StatusCode == http.StatusOK && a.Error.Code == -32602 && strings.Contains(a.text(), "this gateway did not issue it"),
			body,
		)
	}
	assertThat(t, "no other caller's cursor or state to reach the upstream", len(u.got("")) == before)
	_, body = f.do(rt, f.message("u", "2", "tools/list", `"cursor":"`+cursor+`"`))
	assertThat(t, "the caller's own cursor to return the last page",
		strings.Contains(body, `"tools":[]`) && !strings.Contains(body, "nextCursor"), body)
	_, body = f.do(rt, with("u", "t", state))
	assertThat(t, "the caller's own request state to work", strings.Contains(body, "done"), body)
}
