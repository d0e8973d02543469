package downstream

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/node/gateway/pipeline"
)

func TestOAuthClaimsChallengeIsSentInTheErrorBodyIfHeadersWereAlreadySent(t *testing.T) {
	message, err := mcp.Parse([]byte(`{"jsonrpc":"2.0","id":1,"method":"tools/call","params":{"name":"read"}}`))
	if err != nil {
		t.Fatal(err)
	}
	recorder := httptest.NewRecorder()
	var w Writer
	w.Init(recorder, nil)
	if err := w.Open(); err != nil {
		t.Fatal(err)
	}
	w.Fail(&pipeline.Request{HTTPMethod: http.MethodPost, Message: message}, pipeline.InsufficientClaims("more claims", `{"a":1}`), "")
	w.Close()

	const want = `"data":{"error":"insufficient_claims","claims":"eyJhIjoxfQ=="}`
	if body := recorder.Body.String(); !strings.Contains(body, want) {
		t.Errorf("got the stream %q, want an error with %s", body, want)
	}
}
