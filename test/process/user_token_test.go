package process

import (
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/api/client"
	"github.com/sallyport-gateway/sallyport/api/manifest"
)

// A client retries a request for a user's token, as it would after a lost response. The node must recognize the retry and issue no second
// token, even though the first request has created the user's record in the meantime.
func TestRetriedRequestForAUserTokenIssuesNoSecondToken(t *testing.T) {
	n := newNode(t)
	n.start()
	n.put(agent("A"))
	n.put(&manifest.IdentityProvider{
		Envelope: envelope(manifest.KindIdentityProvider, "corp"),
		Spec:     manifest.IdentityProviderSpec{Issuer: "https://127.0.0.1:1", ClientID: "c"},
	})
	for i, want := range []int{http.StatusCreated, http.StatusConflict, http.StatusConflict} {
		r, err := http.NewRequestWithContext(
			timeoutContext(t), http.MethodPost, n.readFile("node.addr")+"/v1/tokens", strings.NewReader(`{"agent":"A","user":"corp#alice"}`),
		)
		if err != nil {
			t.Fatal(err)
		}
		r.Header.Set("Authorization", "Bearer "+n.readFile("admin.token"))
		r.Header.Set("Content-Type", "application/json")
		r.Header.Set("Sallyport-Request-Id", "once")
		resp, err := n.newTransport().RoundTrip(r)
		if err != nil {
			t.Fatal(err)
		}
		body, err := io.ReadAll(resp.Body)
		_ = resp.Body.Close()
		if err != nil || resp.StatusCode != want {
			t.Errorf("attempt %d = %d %s, %v, want status %d", i, resp.StatusCode, body, err, want)
		}
	}
	tokens, err := n.admin().Tokens(timeoutContext(t), client.TokenQuery{User: "corp#alice"})
	if err != nil || len(tokens) != 1 {
		t.Errorf("%d tokens were issued (err %v), want 1", len(tokens), err)
	}
}
