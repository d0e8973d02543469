//go:build interop

package interop

import (
	"encoding/json"
	"encoding/pem"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"testing"
)

// publish serves an OAuth client metadata document over HTTPS (draft-ietf-oauth-client-id-metadata-document). It returns the document's
// URL, which is also the client id. Call it before starting nodes, because only nodes that start later trust its certificate.
func publish(t *testing.T, metadata map[string]any) (clientID string) {
	t.Helper()
	const path = "/client.json"
	mux := http.NewServeMux()
	server := httptest.NewTLSServer(mux)
	t.Cleanup(server.Close)
	clientID = server.URL + path
	metadata["client_id"] = clientID
	document, err := json.Marshal(metadata)
	if err != nil {
		t.Fatal(err)
	}
	mux.HandleFunc(path, func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		if _, err := w.Write(document); err != nil {
			t.Errorf("serve a client's metadata: %v", err)
		}
	})
	roots := filepath.Join(t.TempDir(), "roots.pem")
	if err := os.WriteFile(roots, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}), 0o600); err != nil {
		t.Fatal(err)
	}
	t.Setenv("SSL_CERT_FILE", roots)
	return clientID
}
