package cloud

import (
	"net/http"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/raftfsm"
	"github.com/sallyport-gateway/sallyport/transport"
)

func TestAWSSignatureOmitsHeadersThatProxiesMayRewrite(t *testing.T) {
	key := AWSKey{ID: "id", Secret: crypto.SecretString("secret")}
	call := &transport.Call{Method: http.MethodPost, URL: "https://a.example/mcp", Header: http.Header{}}
	a := &transport.Authorization{Header: []transport.Field{{Name: "Accept", Value: "application/json"}, {Name: "X-Tenant", Value: "hr"}}}
	if err := key.Sign(raftfsm.Cloud{Service: "lambda", Region: "eu-west-1"}, call, a); err != nil {
		t.Fatal(err)
	}
	if got := a.Header[len(a.Header)-1].Value; strings.Contains(got, "accept") || !strings.Contains(got, "x-tenant") {
		t.Errorf("Authorization = %s, want x-tenant to be signed and accept not", got)
	}
}
