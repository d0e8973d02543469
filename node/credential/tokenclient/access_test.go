package tokenclient

import (
	"context"
	"errors"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"testing"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/node/credential/provider"
	"github.com/sallyport-gateway/sallyport/transport"
)

func TestSecretHeadersAreSentToTheTokenEndpointAndMaskedInErrors(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		w.WriteHeader(http.StatusBadRequest)
		_, _ = w.Write([]byte(`{"error":"invalid_request","error_description":"got ` + r.Header.Get("X-Gate") + `"}`))
	}))
	defer server.Close()
	client := New(Config{DialPlain: new(net.Dialer).DialContext, Access: func(context.Context, *url.URL) (transport.Access, error) {
		return transport.Access{Header: http.Header{"X-Gate": {"gate-canary"}}}, nil
	}})
	_, err := client.Do(t.Context(), Request{Endpoint: server.URL})
	if failed, ok := errors.AsType[*Error](err); !ok || failed.Description != "got ***********" {
		t.Errorf("Do = %v, want a description with the header's value masked", err)
	}
}

// OAuth form-encodes the client id and secret for Basic authentication. Snowflake's are Base64 with "+", "/" and "=", and must be sent as
// is.
func TestSnowflakeGetsPlainBasicAuthentication(t *testing.T) {
	const endpoint = "https://org-account.snowflakecomputing.com/oauth/token-request"
	r := Request{Profile: provider.For(endpoint, endpoint), Auth: ClientAuth{ClientID: "a+b=", Secret: crypto.SecretString("c/d=")}}
	if got, want := r.basic(), "YStiPTpjL2Q9"; got != want {
		t.Errorf("got the credentials %s, want %s, which encodes a+b=:c/d=", got, want)
	}
}
