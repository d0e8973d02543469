package server

import (
	"io"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/sallyport-gateway/sallyport/api/auditrecord"
	"github.com/sallyport-gateway/sallyport/node/audit"
)

func TestRefusedTokenExchangeGivesASignInLinkThatRestoresAccess(t *testing.T) {
	t.Parallel()
	// The token endpoint stores here the first token that it is asked to exchange, and always refuses that one.
	var refused atomic.Value
	exchange := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		subject := r.PostFormValue("subject_token")
		if refused.CompareAndSwap(nil, subject); refused.Load() == subject {
			w.WriteHeader(http.StatusBadRequest)
			_, _ = io.WriteString(w, `{"error":"login_required","error_description":"the subject token is not active"}`)
			return
		}
		_, _ = io.WriteString(w, `{"access_token":"exchanged","token_type":"Bearer","expires_in":3600,`+
			`"issued_token_type":"urn:ietf:params:oauth:token-type:access_token"}`)
	}))
	t.Cleanup(exchange.Close)
	n := launch(t)
	c := newCallers(t, n)
	c.apply("Upstream", "upstreams/files", `{"url":"`+c.notes.URL+`","userData":true,"credential":{"grant":"token_exchange",`+
		`"tokenURL":"`+exchange.URL+`","clientID":"sallyport","clientSecret":"secret"}}`)
	c.apply("Policy", "policies/users", `{"cedar":"permit (principal is User, action, resource);"}`)
	b := c.browse()
	b.open("/login?idp=corp")
	token := c.token("corp#alice").Token

	_, body := c.callTool(n, "files", token)
	link := regexp.MustCompile(regexp.QuoteMeta(publicAddress) + `(/[^\s"]+)`).FindStringSubmatch(body)
	if refused.Load() == nil || link == nil || !strings.Contains(body, "has to sign in") {
		t.Fatalf("the call got %s, want a sign-in link after a refused exchange", body)
	}
	var status string
	waitUntil(t, func() bool {
		status = string(n.admin(http.MethodGet, "/v1/upstreams/files", "").body)
		return strings.Contains(status, "lastError")
	})
	if !strings.Contains(status, "the subject token is not active") {
		t.Errorf("the upstream is %s, want a lastError with the server's description", status)
	}

	// The sign-in link must go through the identity provider to get a new token, even though the browser is still signed in at the gateway.
	b.open(strings.ReplaceAll(link[1], `\u0026`, "&"))
	c.assertAllowed("files", token)
}

func TestTokenEndpointErrorDescriptionIsAuditedButHiddenFromTheCaller(t *testing.T) {
	t.Parallel()
	endpoint := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		w.WriteHeader(http.StatusBadRequest)
		_, _ = io.WriteString(w, `{"error":"invalid_scope","error_description":"not licensed"}`)
	}))
	t.Cleanup(endpoint.Close)
	n := launch(t)
	c := newCallers(t, n)
	c.apply("Upstream", "upstreams/files", `{"url":"`+c.notes.URL+`","credential":{"grant":"client_credentials",`+
		`"tokenURL":"`+endpoint.URL+`","clientID":"sallyport","clientSecret":"secret"}}`)
	c.apply("Policy", "policies/all", `{"cedar":"permit (principal, action, resource);"}`)
	if _, body := c.callTool(n, "files", c.token("").Token); !strings.Contains(body, "invalid_scope") ||
		strings.Contains(body, "not licensed") {
		t.Errorf("the call got %s, want the error code without the description", body)
	}
	var denials []audit.Record
	waitUntil(t, func() bool {
		denials = n.records(audit.Filter{Upstream: "files", Decision: auditrecord.Denied})
		return len(denials) > 0
	})
	const wantReason = "the gateway cannot get a token for files (the token endpoint refused: status 400, invalid_scope)"
	wantRefusal := "the token endpoint " + endpoint.URL + ` refused the request (status 400, invalid_scope, "not licensed"); set spec.`
	if got := denials[0]; got.Reason != wantReason || !strings.HasPrefix(got.Refusal, wantRefusal) {
		t.Errorf("the denial has the reason %q and the refusal %q, want %q and %q", got.Reason, got.Refusal, wantReason, wantRefusal)
	}
}
