package identity

import (
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestSelfDeclaredAppNameIsNeverDisplayedAsVerified(t *testing.T) {
	for _, test := range []struct{ client, name, want string }{
		{"cl-1", "Cursor", "Cursor (unverified)"},
		{"cl-1", "", "an app (unverified)"},
		{"cl-1", "Claude (claude.ai)", "Claude claude.ai (unverified)"},
		{"cl-1", "Claude （claude.ai）\u202e", "Claude claude.ai (unverified)"},
		{"cl-1", strings.Repeat("é", 200), strings.Repeat("é", maxAppName) + "… (unverified)"},
		{"https://claude.ai/oauth/client", "Claude", "Claude (claude.ai)"},
		{"https://claude.ai@other.example/client", "Claude", "Claude (other.example)"},
	} {
		if got := AppName(&raftfsm.Authorization{Client: test.client, ClientName: test.name}); got != test.want {
			t.Errorf("the client %s with the name %q is shown as %q, want %q", test.client, test.name, got, test.want)
		}
	}
}
