package process

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/internal/testing/oauthtest"
)

func TestApplyCommandWarnsIfTheIdentityProviderIsUnavailable_Long(t *testing.T) {
	n := newNode(t)
	n.start()
	idp := oauthtest.NewProvider(t, "")
	broken := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasPrefix(r.URL.Path, "/silent") {
			<-t.Context().Done()
		}
		w.WriteHeader(http.StatusBadGateway)
	}))
	t.Cleanup(broken.Close)
	const document = `{apiVersion: sallyport/v1, kind: IdentityProvider, metadata: {name: corp},
  spec: {issuer: %q, caCert: %q, clientID: c, scopes: [offline_access]}}`
	file := filepath.Join(t.TempDir(), "corp.yaml")
	for _, c := range []struct{ issuer, flag, want string }{
		{broken.URL, "--dry-run", ""},
		{broken.URL, "--strict", "502"},
		{idp.Issuer(), "--yes", ""},
		{broken.URL + "/silent", "--yes", "no result within"},
	} {
		if err := os.WriteFile(file, fmt.Appendf(nil, document, c.issuer, idp.CA()), 0o600); err != nil {
			t.Fatal(err)
		}
		status, _, errOut := n.runCommand("apply", "-f", file, c.flag)
		_, note, hasNote := strings.Cut(errOut, "note: identityprovider/corp: ")
		if status != 0 || hasNote != (c.want != "") || !strings.Contains(note, c.want) {
			t.Errorf("apply %s of %s exits with %d and prints %q, want 0 and the note %q", c.flag, c.issuer, status, errOut, c.want)
		}
	}
}
