package dailycap

import (
	"encoding/json"
	"net/http"
	"testing"

	"github.com/sallyport-gateway/sallyport/node/identity"
)

func TestCallIsEncodedAsNodesOfEarlierReleasesExpect(t *testing.T) {
	call := Call{Audience: "/mcp", Tool: "t", ForwardedCall: identity.ForwardedCall{
		Upstream: "u", Toolset: "s", Header: http.Header{"A": {"b"}}, Era: "e", RemoteAddr: "192.0.2.7:1", Admin: true,
	}}
	const want = `{"upstream":"u","toolset":"s","header":{"A":["b"]},"era":"e","remoteAddr":"192.0.2.7:1","admin":true,` +
		`"audience":"/mcp","tool":"t"}`
	if got, err := json.Marshal(call); string(got) != want {
		t.Errorf("the call is encoded as %s (err %v), want %s", got, err, want)
	}
}
