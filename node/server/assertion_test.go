package server

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/node/credential/assertion"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// assertedAt returns the identity assertion (a JWT) that the gateway sent to an upstream, and its subject and audience. It does
// not verify the signature.
func assertedAt(s *upstreamRequest) (raw, subject, audience string) {
	if raw = s.Header.Get(assertion.Header); raw == "" {
		raw = strings.TrimPrefix(s.Header.Get("Authorization"), "Bearer ")
	}
	var claims struct{ Sub, Aud string }
	if parts := strings.Split(raw, "."); len(parts) == 3 {
		payload, _ := base64.RawURLEncoding.DecodeString(parts[1])
		_ = json.Unmarshal(payload, &claims)
	}
	return raw, claims.Sub, claims.Aud
}

func TestEdgeNodeSendsTheCallersIdentityAssertionToTheUpstream_Long(t *testing.T) {
	t.Parallel()
	leader := launchInRegion(t, "a", "eu")
	edge := leader.join("e", raftfsm.RoleEdge, "us")
	leader.apply(&raftfsm.PutSettings{Settings: raftfsm.Settings{Name: raftfsm.SettingsName, PublicURL: leader.URL()}})
	leader.apply(&raftfsm.PutAgent{Agent: raftfsm.Agent{Name: "B", Roles: []string{"r"}}})
	_, other := leader.issue("B")
	tokens, rt := map[string]string{"A": leader.token, "B": other}, edge.protocols()["HTTP/2.0"]
	answer := func(w http.ResponseWriter, s *upstreamRequest) {
		raw, subject, _ := assertedAt(s)
		switch s.Method {
		case "tools/list":
			tool := `{"name":"for-` + subject[:1] + `","inputSchema":{"type":"object"}}`
			reply(w, s, `{"resultType":"complete","ttlMs":60000,"cacheScope":"public","tools":[`+tool+`]}`)
		case "tools/call":
			reply(w, s, `{"resultType":"complete","content":[{"type":"text","text":"`+subject+` sent `+raw+`"}]}`)
		default:
			serveSuccess(w, s)
		}
	}
	var last string
	for name, c := range map[string]struct{ eras, credential, key string }{
		"alone":  {onlyModernEra, `{"grant":"assertion"}`, ""},
		"beside": {onlyLegacyEra, `{"grant":"static","header":{"name":"X-Key","value":"canary"},"assertion":{}}`, "canary"},
	} {
		u := newScriptedUpstream(t, c.eras, answer)
		spec := fmt.Sprintf(`{"url":"%s/mcp?team=1","credential":%s}`, u.URL, c.credential)
		edge.waitForIndex(leader.assertAdmin(leader.put("upstreams/"+name, spec), http.StatusCreated, "").index)
		for agent, token := range tokens {
			_, body := edge.do(rt, edge.message(name, "1", "tools/list", "", "Authorization", "Bearer "+token))
			assertThat(t, name+": the list of "+agent, strings.Contains(body, "for-"+agent), body)
			_, body = edge.do(rt, edge.modern(name, "2", "for-"+agent, "{}", "Authorization", "Bearer "+token, assertion.Header, "forged"))
			assertThat(t, name+": a masked assertion of "+agent, strings.Contains(body, agent+" sent ****") && !strings.Contains(body, "eyJ"), body)
		}
		edge.assertAdmin(edge.admin(http.MethodPost, "/v1/upstreams/"+name+"/tools", ""), http.StatusOK, "for-s")
		u.mu.Lock()
		for _, s := range u.requests {
			raw, _, audience := assertedAt(s)
			isAlone := s.Header.Get(assertion.Header) == ""
			assertThat(t, name+": an assertion for the URL without its query in "+s.Request.Method+" "+s.Method,
				audience == u.URL+"/mcp" && s.Header.Get("X-Key") == c.key && isAlone == (c.key == ""), audience)
			last = raw
		}
		u.mu.Unlock()
		if c.eras == onlyLegacyEra {
			opened := map[string]bool{}
			for _, s := range u.got("initialize") {
				_, subject, _ := assertedAt(s)
				opened[subject] = true
			}
			assertThat(t, "sessions for A, B and the administrator", opened["A"] && opened["B"] && opened["sallyport:admin"], opened)
		}
	}

	// An identity assertion is meant for upstreams. The gateway must refuse one as a caller's token, even if an identity provider is
	// configured with the assertion's issuer.
	provider := raftfsm.IdentityProvider{Name: "self", Issuer: leader.URL() + raftfsm.AssertionPath}
	leader.apply(&raftfsm.PutIdentityProvider{Provider: provider})
	resp, body := leader.do(rt, leader.modern("alone", "3", "t", "{}", "Authorization", "Bearer "+last))
	assertResponse(t, resp, body, http.StatusUnauthorized, 0, "its issuer is not an identity provider")

	// Rotating the voters' keyring must also replace the key that signs assertions, because a removed voter may know that key.
	if err := leader.cluster.RotateKeys(t.Context(), raftfsm.KeyringControl); err != nil {
		t.Fatal(err)
	}
	leader.waitFor("a second key", func() bool { return len(slices.Collect(leader.cluster.Read().AssertionKeys())) == 2 })
}
