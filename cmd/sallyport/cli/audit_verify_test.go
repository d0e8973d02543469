package cli

import (
	"encoding/json"
	"encoding/pem"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/node/api"
	"github.com/sallyport-gateway/sallyport/node/audit"
)

func TestAuditVerifyReportsRecordsDeletedBeforeTheirTime(t *testing.T) {
	dir := t.TempDir()
	log, err := audit.Open(audit.Config{Dir: dir, Node: "e"})
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	chain, err := log.Head()
	if err != nil {
		t.Fatal(err)
	}
	afterAWeek := audit.Deletion{Time: time.Now(), Before: time.Now().Add(-7 * 24 * time.Hour)}
	voter := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		heads := []*api.AuditHead{{Node: "e", Chain: chain.String(), YoungestDeletion: afterAWeek}}
		_ = json.NewEncoder(w).Encode(api.List[api.AuditHead]{Items: heads})
	}))
	defer voter.Close()
	ca := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: voter.Certificate().Raw})
	t.Setenv("SALLYPORT_CACERT", filepath.Join(writeFiles(t, map[string]string{"ca.pem": string(ca)}), "ca.pem"))
	t.Setenv("SALLYPORT_ADDR", voter.URL)
	token, _, err := crypto.NewToken(crypto.AdminToken)
	if err != nil {
		t.Fatal(err)
	}
	t.Setenv("SALLYPORT_TOKEN", token.ExposeString())
	for _, c := range []struct {
		flags  string
		status int
		says   string
	}{
		{"", 0, "deleted records at an age of 7.0 days"},
		{"--retention 7d", 0, ""},
		{"--retention 90d", 1, "deleted before their time"},
	} {
		status, _, errOut := sallyport(t, "", append([]string{"audit", "verify", dir}, strings.Fields(c.flags)...)...)
		if status != c.status || !strings.Contains(errOut, c.says) {
			t.Errorf("audit verify %s: exit %d, stderr %q, want %d and %q", c.flags, status, errOut, c.status, c.says)
		}
	}
}
