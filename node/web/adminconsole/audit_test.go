package adminconsole

import (
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/api/wire"
)

func TestAuditPageUsesTheSuccessStyleOnlyForSuccessfulRequests(t *testing.T) {
	page := parseTemplates()["audit"]
	for status, want := range map[string]string{"ok": "state allowed", "upstream_error": "state warn", "": "state unknown"} {
		var got strings.Builder
		err := page.ExecuteTemplate(&got, "result", wire.AuditRecord{Kind: "use", Decision: "allowed", Status: status})
		if err != nil || !strings.Contains(got.String(), want) {
			t.Errorf("the status %q is shown as %q (error %v), want the class %q", status, got.String(), err, want)
		}
	}
}
