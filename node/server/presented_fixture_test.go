package server

import (
	"crypto/rand"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/testing/oauthtest"
	"github.com/sallyport-gateway/sallyport/node/credential/tokenclient"
)

const (
	entraTokenPath = "/oauth2/v2.0/token"
	// entraMFA is the claims challenge with which Entra ID demands multi-factor authentication. It is taken from
	// https://learn.microsoft.com/entra/identity-platform/v2-oauth2-on-behalf-of-flow.
	entraMFA = `{"access_token":{"polids":{"essential":true,"values":["9ab03e19-ed42-4168-b6b7-7001fb3e933a"]}}}`
)

// tenant is a test cluster with a fake Entra ID, which exchanges users' access tokens by each of the three on-behalf-of grants. The
// upstream "files" accepts only the exchanged tokens, and responds with the name of the token's user.
type tenant struct {
	*callers
	files *scriptedUpstream

	mu         sync.Mutex // protects the fields below
	exchanges  []url.Values
	subjects   map[string]tenantToken // the tokens that can be exchanged: access tokens for the gateway, and assertions
	results    map[string]tenantToken // the tokens issued by exchanges, which the upstream "files" accepts
	lifetime   int                    // the lifetime of exchanged tokens in seconds; 0 omits expires_in
	refusal    func(subject string) map[string]any
	challenges map[string]string // by the user's original token, the WWW-Authenticate header of the upstream's refusal
}

type tenantToken struct {
	user, subject string // the token's user, and the original token that was exchanged for this one
	expires       time.Time
}

func newTenant(t *testing.T, eras string, nodes ...*fixture) *tenant {
	t.Helper()
	x := &tenant{
		callers: newCallers(t, nodes...), subjects: map[string]tenantToken{}, results: map[string]tenantToken{}, lifetime: 3600,
		challenges: map[string]string{},
	}
	x.files = newScriptedUpstream(t, eras, x.serveFiles)
	x.company.more = map[string]any{"oid": x.company.who}
	x.company.Put(entraTokenPath, http.HandlerFunc(x.serveToken))
	x.company.Put("/userinfo", http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusUnauthorized) }))
	metadata := recorded(x.company.ServeMetadata, httptest.NewRequest(http.MethodGet, oauthtest.OpenID, nil))
	metadata["token_endpoint"] = x.company.Issuer() + entraTokenPath
	metadata["userinfo_endpoint"] = x.company.Issuer() + "/userinfo"
	x.company.Put(oauthtest.OpenID, metadata)
	x.provider("corp", x.company, `,"audiences":["sallyport"],"scopes":["offline_access","api://sallyport/access"]`)
	return x
}

// recorded returns the JSON with which a handler answers.
func recorded(handler http.HandlerFunc, r *http.Request) (body map[string]any) {
	w := httptest.NewRecorder()
	handler(w, r)
	_ = json.Unmarshal(w.Body.Bytes(), &body) // invalid JSON leaves body empty, which fails the test later
	return body
}

// applyFiles configures an upstream that points to the fake server x.files. The last two arguments are extra JSON members for the
// upstream's spec.credential and spec.
func (x *tenant) applyFiles(name, grant, credential, spec string) {
	x.t.Helper()
	x.apply("Upstream", "upstreams/"+name, fmt.Sprintf(
		`{"url":%q,"userData":true,"caCert":%q%s,"credential":{"grant":%q,"issuer":%q,"clientID":"sallyport","clientSecret":"secret",`+
			`"scopes":["api://files/read"]%s}}`, x.files.URL, x.company.CA(), spec, grant, x.company.Issuer(), credential))
}

const presentedOn = `,"presentedToken":true`

// userToken returns an access token of a user for the gateway. Like Entra's, it has no jti.
func (x *tenant) userToken(user string, changes map[string]any) string {
	all := map[string]any{"aud": oauthtest.ClientID, "oid": user, "jti": nil, "uti": rand.Text(), "azpacr": "1", "scp": "access"}
	maps.Copy(all, changes)
	claims := x.company.claims(user, all)
	token := x.company.Sign("JWT", claims)
	x.with(func() { x.subjects[token] = tenantToken{user, token, time.Unix(claims["exp"].(int64), 0)} })
	return token
}

// traded has an agent exchange a user's token at the gateway, and returns the new token.
func (x *tenant) traded(p *platform, subject, resource string) string {
	x.t.Helper()
	return p.ask(x.nodes[0], "", map[string]string{
		"grant_type": "urn:ietf:params:oauth:grant-type:token-exchange", "subject_token": subject,
		"subject_token_type": tokenclient.TypeAccessToken, "resource": resource,
	})
}

func (x *tenant) with(change func()) {
	x.mu.Lock()
	defer x.mu.Unlock()
	change()
}

func (x *tenant) exchanged() (forms []url.Values) {
	x.with(func() { forms = slices.Clone(x.exchanges) })
	return forms
}

func entraError(code string, number int, text string) map[string]any {
	return map[string]any{"error": code, "error_description": fmt.Sprintf("AADSTS%d: %s", number, text), "error_codes": []int{number}}
}

func (x *tenant) serveToken(w http.ResponseWriter, r *http.Request) {
	subject := r.PostFormValue("assertion") + r.PostFormValue("subject_token")
	if subject == "" {
		x.serveSignIn(w, r)
		return
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	x.exchanges = append(x.exchanges, r.PostForm)
	from, token := x.subjects[subject], rand.Text()
	switch {
	case !time.Now().Before(from.expires):
		oauthtest.WriteJSON(w, http.StatusBadRequest, entraError("invalid_grant", 50013, "Assertion failed signature validation."))
	case x.refusal != nil && x.refusal(subject) != nil:
		oauthtest.WriteJSON(w, http.StatusBadRequest, x.refusal(subject))
	case r.PostFormValue("requested_token_type") == tokenclient.TypeIDJAG:
		x.subjects[token] = from
		oauthtest.WriteJSON(w, http.StatusOK, map[string]any{
			"access_token": token, "issued_token_type": tokenclient.TypeIDJAG, "token_type": "N_A", "expires_in": 300,
		})
	default:
		answer := map[string]any{"access_token": token, "token_type": "Bearer", "refresh_token": "refresh-" + token}
		from.expires = time.Now().Add(time.Hour)
		if x.lifetime > 0 {
			answer["expires_in"] = x.lifetime
			from.expires = time.Now().Add(time.Duration(x.lifetime) * time.Second)
		}
		if r.PostForm.Has("subject_token") {
			answer["issued_token_type"] = tokenclient.TypeAccessToken
		}
		x.results[token] = from
		oauthtest.WriteJSON(w, http.StatusOK, answer)
	}
}

// serveSignIn is the token endpoint for sign-ins. Like Entra ID, it issues a token for the gateway only if the scopes name the gateway's
// API, and it refuses a refresh that does not name that API again.
func (x *tenant) serveSignIn(w http.ResponseWriter, r *http.Request) {
	x.company.Lock()
	user, scope := x.company.who, x.company.Asked[len(x.company.Asked)-1].Get("scope")
	x.company.Unlock()
	isForGateway := strings.Contains(scope, "api://sallyport/")
	if isForGateway && r.PostForm.Has("refresh_token") && !strings.Contains(r.PostFormValue("scope"), "api://sallyport/") {
		oauthtest.WriteJSON(w, http.StatusBadRequest, entraError("invalid_request", 90009, "Application is requesting a token for itself."))
		return
	}
	answer := recorded(x.company.ServeToken, r)
	seconds, ok := answer["expires_in"].(float64)
	if !ok {
		oauthtest.WriteJSON(w, http.StatusBadRequest, answer)
		return
	}
	if isForGateway {
		answer["access_token"] = x.userToken(user, map[string]any{"exp": time.Now().Unix() + int64(seconds) + 1})
	}
	oauthtest.WriteJSON(w, http.StatusOK, answer)
}

func (x *tenant) serveFiles(w http.ResponseWriter, s *upstreamRequest) {
	var held tenantToken
	var challenge string
	x.with(func() {
		held = x.results[strings.TrimPrefix(s.Header.Get("Authorization"), "Bearer ")]
		challenge = x.challenges[held.subject]
	})
	switch {
	case challenge != "" || !time.Now().Before(held.expires):
		w.Header().Set("WWW-Authenticate", challenge)
		w.WriteHeader(http.StatusUnauthorized)
	case s.Method == "tools/list":
		reply(w, s, `{"resultType":"complete","ttlMs":60000,"cacheScope":"private","tools":[{"name":"t","inputSchema":{"type":"object"}}]}`)
	case s.Header.Get("Mcp-Name") == "slow":
		startEventStream(w)(note)
		<-s.Context().Done()
	case s.Method == "tools/call":
		reply(w, s, `{"resultType":"complete","content":[{"type":"text","text":"files of `+held.user+`"}]}`)
	default:
		serveSuccess(w, s)
	}
}

// assertReaches calls an upstream through every node, and checks that the upstream sees the given user as the caller.
func (x *tenant) assertReaches(upstream, token, user string) {
	x.t.Helper()
	for _, n := range x.nodes {
		if resp, body := x.callTool(n, upstream, token); !strings.Contains(body, `"files of `+user+`"`) {
			x.t.Errorf("%s: call to %s = %d %s, want the files of %s", n.ID(), upstream, resp.StatusCode, body, user)
		}
	}
}

// assertAnswers calls an upstream through every node, and expects the given status and text instead of the upstream's result.
func (x *tenant) assertAnswers(upstream, token string, status int, words string) {
	x.t.Helper()
	for _, n := range x.nodes {
		resp, body := x.callTool(n, upstream, token)
		if resp.StatusCode != status || !strings.Contains(body, words) || strings.Contains(body, "files of") {
			x.t.Errorf("%s: call to %s = %d %s, want %d with %q", n.ID(), upstream, resp.StatusCode, body, status, words)
		}
	}
}

// assertNoSecretLeaked checks that the upstream has seen no token that was meant for the gateway, and that no token appears in a response,
// a node's log or the audit log.
func (x *tenant) assertNoSecretLeaked() {
	x.t.Helper()
	subjects, all := canaries{}, canaries{}
	x.with(func() {
		for token := range x.subjects {
			// Search only for the token's last characters, because all JWTs begin alike.
			subjects[fmt.Sprint("subject token ", len(subjects))] = token[len(token)-26:]
		}
		for token := range x.results {
			all[fmt.Sprint("exchanged token ", len(all))] = token
		}
	})
	maps.Copy(all, subjects)
	for _, s := range x.files.got("") {
		if what, how, found := subjects.find(fmt.Append(nil, s.Header, s.Body)); found {
			x.t.Errorf("%s leaks to the upstream (%s)", what, how)
		}
	}
	places := map[string]string{"an answer to the agent": x.rt.all.String(), "the audit log": x.nodes[0].admin("GET", "/v1/audit", "").body}
	for _, n := range x.nodes {
		places["the log of "+n.ID()] = n.logs.String()
	}
	for place, text := range places {
		if what, how, found := all.find([]byte(text)); found {
			x.t.Errorf("%s leaks in %s (%s)", what, place, how)
		}
	}
}

// withPresentedTokens starts one node and a fake Entra ID. For the upstream "files", the node exchanges the token that the caller sends.
func withPresentedTokens(t *testing.T, eras string) (*tenant, *fixture) {
	t.Parallel()
	n := launch(t)
	x := newTenant(t, eras, n)
	x.applyFiles("files", "jwt_bearer_obo", presentedOn, "")
	return x, n
}
