package cli

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/crypto"
)

func TestACallThatTimesOutSaysWhereToFindTheReason(t *testing.T) {
	node := httptest.NewTLSServer(http.NotFoundHandler())
	defer node.Close()
	token, _, err := crypto.NewToken(crypto.GatewayToken)
	if err != nil {
		t.Fatal(err)
	}
	t.Setenv("SALLYPORT_CONFIG_DIR", t.TempDir())
	t.Setenv("SALLYPORT_ADDR", node.URL)
	t.Setenv("SALLYPORT_TOKEN", token.ExposeString())
	expired, cancel := context.WithTimeout(t.Context(), 0)
	defer cancel()
	var stderr strings.Builder
	status := run(expired, Build{}, []string{"call", "u/t"}, strings.NewReader(""), io.Discard, &stderr)
	if want := "`sallyport tools` says"; status != 1 || !strings.Contains(stderr.String(), want) {
		t.Errorf("the call exits with %d and prints %q, want 1 and %q", status, &stderr, want)
	}
}
