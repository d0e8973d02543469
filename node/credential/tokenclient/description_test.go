package tokenclient

import (
	"errors"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// A token endpoint's error description may repeat secrets from the request. Those must be masked, and the rest kept for the operator.
func TestTokenEndpointErrorDescriptionIsSanitized(t *testing.T) {
	const refreshToken, secret = "rt/Wq81+zL0pPx7aYt==", "cl13nt-s3cret"
	for name, c := range map[string]struct{ body, want string }{
		"description": {
			`{"error":"invalid_scope","error_description":"AADSTS70011: the scope 'mail' is not valid for client gw."}`,
			"AADSTS70011: the scope 'mail' is not valid for client gw.",
		},
		"message (MCP-Nest)": {
			`{"message":"Invalid cl13nt-s3cret","error":"Bad Request","statusCode":400}`, "Bad Request: Invalid *************",
		},
		"vendor's code":      {`{"error":"invalid_token","error_description":"Invalid token"}`, "invalid_token: Invalid token"},
		"secret as the code": {`{"error":"cl13nt-s3cret"}`, "*************"},
		"known code alone":   {`{"error":"invalid_grant"}`, ""},
		"lines and colours":  {"{\"error\":\"invalid_grant\",\"error_description\":\"no\\r\\n\\u001b[31m  token\"}", "no [31m token"},
		"refresh token": {
			`{"error":"invalid_grant","error_description":"token rt/Wq81+zL0pPx7aYt== is gone"}`, "token ******************** is gone",
		},
		"its beginning":  {`{"error":"invalid_grant","error_description":"token rt/Wq81+zL... is gone"}`, "token **********... is gone"},
		"it escaped":     {`{"error":"invalid_grant","error_description":"rt%2FWq81%2BzL0pPx7aYt%3D%3D"}`, strings.Repeat("*", 28)},
		"in capitals":    {`{"error":"invalid_grant","error_description":"RT/WQ81+ZL0PPX7AYT=="}`, strings.Repeat("*", 20)},
		"client secret":  {`{"error":"invalid_client","error_description":"cl13nt-s3cret is not it"}`, "************* is not it"},
		"it in Base64":   {`{"error":"invalid_grant","error_description":"cnQvV3E4MSt6TDBwUHg3YVl0PT0"}`, strings.Repeat("*", 27)},
		"key in the URL": {`{"error":"invalid_grant","error_description":"no k3y-in-url"}`, "no **********"},
		"header of it": {
			`{"error":"invalid_client","error_description":"Basic Z3c6Y2wxM250LXMzY3JldA=="}`, "Basic " + strings.Repeat("*", 24),
		},
		"more than is wanted": {
			`{"error":"invalid_grant","error_description":"` + strings.Repeat("no ", 1000) + `"}`, strings.Repeat("no ", 100) + "...",
		},
	} {
		t.Run(name, func(t *testing.T) {
			r := Request{
				Endpoint: "https://as.example/token?api_key=k3y-in-url",
				Form:     url.Values{"grant_type": {"refresh_token"}, "refresh_token": {refreshToken}, "scope": {"mail"}},
				Auth:     ClientAuth{Method: raftfsm.ClientSecretBasic, ClientID: "gw", Secret: crypto.SecretString(secret)},
			}
			_, message, err := r.message(time.Now(), "")
			if err != nil {
				t.Fatal(err)
			}
			got := replyOf(http.StatusBadRequest, "application/json", c.body)
			got.sent = message
			_, err = r.read(got, time.Now())
			var failed *Error
			if !errors.As(err, &failed) {
				t.Fatal(err)
			}
			if failed.Description != c.want {
				t.Errorf("error description = %q, want %q", failed.Description, c.want)
			}
		})
	}
}
