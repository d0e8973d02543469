package cli

import (
	"bytes"
	"encoding/pem"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/sallyport-gateway/sallyport/cmd/sallyport/cli/profile"
)

// The user must be told when the default gateway changes, because the next `sallyport apply` or `sallyport delete` will act on the new one.
func TestChangeOfDefaultGatewayIsReported(t *testing.T) {
	t.Setenv("SALLYPORT_CONFIG_DIR", t.TempDir())
	server := httptest.NewTLSServer(nil)
	server.Close()
	ca := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})
	caFile := filepath.Join(writeFiles(t, map[string]string{"ca.pem": string(ca)}), "ca.pem")
	p, err := profile.Load()
	if err != nil {
		t.Fatal(err)
	}
	var told bytes.Buffer
	c := &cobra.Command{}
	c.SetErr(&told)
	for _, origin := range []string{"https://a.example", "https://a.example", "https://b.example"} {
		if err := saveNode(c, &p, profile.Access{Origin: origin}, caFile); err != nil {
			t.Fatal(err)
		}
	}
	got := told.String()
	if strings.Count(got, "\n") != 1 || !strings.Contains(got, "`sallyport profile use https://a.example` switches back") {
		t.Errorf("notice = %q, want one line that says how to switch back", got)
	}
}
