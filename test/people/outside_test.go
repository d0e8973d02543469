package people

import (
	"cmp"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/go-jose/go-jose/v4"

	"github.com/sallyport-gateway/sallyport/internal/testing/oauthtest"
)

type object = map[string]any

// outside is one fake server for the identity provider, the upstreams and their authorization server. It runs outside the virtual time of
// synctest, so it must not read the clock. It uses the authorization code as the name of the connected account.
type outside struct {
	url     string
	key     oauthtest.Key
	signIn  atomic.Pointer[object] // signIn is the response that the identity provider gives to the next token request.
	refresh atomic.Pointer[object] // If refresh is set, it replaces signIn as the response to a refresh.
	failure atomic.Pointer[string] // If failure is set, it names the entry of answers that replaces signIn.
	// revoked has the names of the accounts whose tokens the gateway has revoked here, with the right client secret.
	revoked sync.Map
	// If accountSeconds is set, it replaces a year as the lifetime of the accounts' access tokens.
	accountSeconds atomic.Int64
	// If deskTools is set, it replaces the first names of the tools at deskPath.
	deskTools atomic.Pointer[[]string]
}

const mailSecret = "mail-secret"

func startOutside(t *testing.T) *outside {
	o := &outside{key: oauthtest.Key{ID: "k1", Algorithm: jose.ES256, Private: oauthtest.NewKey()}}
	mux := http.NewServeMux()
	mux.HandleFunc("POST /mcp/", o.serveMCP)
	mux.HandleFunc("POST /idp/{issuer}/token", o.redeemSignIn)
	for pattern, answer := range map[string]func(*http.Request) object{
		"GET /idp/{issuer}" + oauthtest.OpenID: func(r *http.Request) object { return o.metadata(o.issuer("/" + r.PathValue("issuer"))) },
		"GET " + oauthtest.OAuth:               func(*http.Request) object { return o.metadata(o.url) },
		"GET /keys":                            func(*http.Request) object { return object{"keys": []any{o.key.Public()}} },
		"POST /token":                          o.redeemAccount,
		"POST /revoke":                         o.revoke,
	} {
		mux.HandleFunc(pattern, func(w http.ResponseWriter, r *http.Request) { oauthtest.WriteJSON(w, http.StatusOK, answer(r)) })
	}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		// Connections are closed after each request, because net/http keeps reading from idle ones, which keeps synctest from advancing time. MCP
		// calls are exempt, because the gateway's own client for them does not read while idle.
		if r.Header.Get("Mcp-Method") == "" {
			w.Header().Set("Connection", "close")
		}
		mux.ServeHTTP(w, r)
	}))
	t.Cleanup(server.Close)
	o.url = server.URL
	return o
}

func (o *outside) issuer(path string) string { return o.url + "/idp" + path }

func (o *outside) metadata(issuer string) object {
	return object{
		"issuer": issuer, "authorization_endpoint": issuer + "/authorize", "token_endpoint": issuer + "/token",
		"revocation_endpoint": o.url + "/revoke", "jwks_uri": o.url + "/keys",
		"id_token_signing_alg_values_supported": []string{"ES256"}, "code_challenge_methods_supported": []string{"S256"},
	}
}

func (o *outside) redeemSignIn(w http.ResponseWriter, r *http.Request) {
	name := o.failure.Load()
	if name == nil {
		answer := o.signIn.Load()
		if r.FormValue("grant_type") == "refresh_token" {
			answer = cmp.Or(o.refresh.Load(), answer)
		}
		oauthtest.WriteJSON(w, http.StatusOK, *answer)
		return
	}
	failure := answers[*name].reply
	if r.FormValue("grant_type") == "authorization_code" {
		failure = replyToInventedCode(*name)
	}
	w.WriteHeader(failure.status)
	_, _ = w.Write([]byte(failure.body))
}

func (o *outside) redeemAccount(r *http.Request) object {
	name := r.FormValue("code") + accountIn(r.FormValue("refresh_token"))
	return object{
		"token_type": "Bearer", "access_token": rand.Text() + "." + name, "refresh_token": rand.Text() + "." + name,
		"expires_in": cmp.Or(o.accountSeconds.Load(), 365*24*3600),
	}
}

func accountIn(token string) string {
	_, name, _ := strings.Cut(token, ".")
	return name
}

func (o *outside) revoke(r *http.Request) object {
	if _, secret, _ := r.BasicAuth(); secret == mailSecret || r.FormValue("client_secret") == mailSecret {
		o.revoked.Store(accountIn(r.FormValue("token")), true)
	}
	return nil
}

// deskPath is the path of the only upstream that lists tools.
const deskPath = "/mcp/desk"

var deskTools = []string{"get_a", "get_b", "refund"}

func (o *outside) toolsAt(path string) string {
	tools := []object{}
	if path == deskPath {
		for _, name := range *cmp.Or(o.deskTools.Load(), &deskTools) {
			tools = append(tools, object{"name": name, "inputSchema": object{"type": "object"}})
		}
	}
	return string(must(json.Marshal(tools)))
}

// serveMCP answers each tool call with the name of the account whose access token the gateway sent.
func (o *outside) serveMCP(w http.ResponseWriter, r *http.Request) {
	var request struct {
		ID     json.RawMessage
		Method string
	}
	if err := json.NewDecoder(r.Body).Decode(&request); err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	result := `"supportedVersions":["2026-07-28"],"capabilities":{"tools":{}},"ttlMs":300000,"cacheScope":"public","tools":` +
		o.toolsAt(r.URL.Path)
	if request.Method == "tools/call" {
		name := accountIn(r.Header.Get("Authorization"))
		if _, ok := o.revoked.Load(name); ok {
			name += ", which is revoked"
		}
		result = fmt.Sprintf(`"content":[{"type":"text","text":%q}]`, allowedAs(name))
	}
	w.Header().Set("Content-Type", "application/json")
	_, _ = fmt.Fprintf(w, `{"jsonrpc":"2.0","id":%s,"result":{"resultType":"complete",%s}}`, request.ID, result)
}
