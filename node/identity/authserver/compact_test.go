package authserver

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/internal/testing/statetest"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// Some clients store their id and tokens in one Windows Credential Manager entry, which has room for 1,280 characters. The test uses the
// largest client metadata for which the manual promises that they fit.
func TestClientIDAndTokensFitTheSizeLimitOfWindowsCredentialManager(t *testing.T) {
	for auth, metadataBytes := range map[string]int{"none": 150, "client_secret_post": 100} {
		if got := sizeOfSignIn(t, metadataBytes, auth); got > 1280 {
			t.Errorf("with the method %s and %d bytes of metadata, the sign-in takes %d characters, want at most 1280", auth, metadataBytes, got)
		}
	}
}

// sizeOfSignIn returns the number of characters that a client stores for one sign-in. metadataBytes is the total size of the client's name,
// home page and redirect URIs.
func sizeOfSignIn(t *testing.T, metadataBytes int, auth string) int {
	const (
		address = "https://mcp-gateway.corp.example.com"
		subject = "0a21f0f2-0000-4000-8000-000000000007"
		user    = "corp#" + subject
		session = "corp#5b21f0f2-0000-4000-8000-000000000008"
	)
	f := newFixture(t)
	f.settings(func(s *raftfsm.Settings) { s.PublicURL, s.Registration = address, true })
	f.state.Must(&raftfsm.PutUser{User: raftfsm.User{ID: user, IdP: "corp", Subject: subject}})
	f.state.Must(statetest.SignIn("https://login.test", user, session, f.millis())...)
	const name, home, second = "Terminal Agent", "https://agent.example/", "http://127.0.0.1/"
	padding := strings.Repeat("x", metadataBytes-len(name+home+second+callback))
	client := f.registered(fmt.Sprintf(`{"client_name": %q, "client_uri": %q, "redirect_uris": [%q, %q], "token_endpoint_auth_method": %q}`,
		name, home, callback, second+padding, auth))
	asked, err := f.Authorize(t.Context(), authorizeQuery(map[string]string{"client_id": client["client_id"]}))
	if err != nil {
		t.Fatal(err)
	}
	redirect, err := f.Approve(t.Context(), asked, user, session)
	if err != nil {
		t.Fatal(err)
	}
	got := f.redeem(queryOf(t, redirect).Get("code"), client)
	if token := f.accessToken(got); token.User != user || token.Session != session || token.Agent != raftfsm.AgentInteractive ||
		token.Index == 0 || token.Authorization == "" || AuditID(got.AccessToken) != token.Authorization {
		t.Errorf("token = %+v with the audit id %q, want the user's session and authorization", token, AuditID(got.AccessToken))
	}
	stored, err := json.Marshal(map[string]any{"url": address + "/mcp", "client_id": client["client_id"], "tokens": got.tokenResponse})
	if err != nil {
		t.Fatal(err)
	}
	return len(stored)
}

func TestCompactTokenOmitsItsClientsIDButOnlyThatClientRevokesIt(t *testing.T) {
	f := newFixture(t)
	f.settings(func(s *raftfsm.Settings) { s.Registration = true })
	client, other := f.registered(publicClient), f.registered(publicClient)
	got := f.redeem(f.approve(client), client).wants(t, "")
	payload, _ := base64.RawURLEncoding.DecodeString(strings.Split(got.AccessToken, ".")[1])
	for _, long := range []string{`"sallyport":{"agent":"interactive","user":"corp#alice"`, client["client_id"]} {
		if strings.Contains(string(payload), long) {
			t.Errorf("the payload %s has %s, want the compact form", payload, long)
		}
	}
	authorization := f.accessToken(got).Authorization
	for _, revoker := range []string{other["client_id"], client["client_id"]} {
		f.post(PathRevoke, valuesOf(map[string]string{"client_id": revoker, "token": got.AccessToken})).wants(t, "")
		if _, remains := f.state.Read().Authorization(authorization); remains == (revoker == client["client_id"]) {
			t.Errorf("the authorization remains: %t; want only its own client to revoke it", remains)
		}
	}
}
