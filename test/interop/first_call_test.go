//go:build interop

package interop

import (
	"fmt"
	"testing"

	"github.com/sallyport-gateway/sallyport/internal/testing/testnode"
)

// TestNewNodeToFirstCallInBrowser has an administrator set up sign-in with oidc-provider, add a server and give it to a group, all in the
// console's forms. An employee then sets up an app and calls a tool.
func TestNewNodeToFirstCallInBrowser(t *testing.T) {
	t.Parallel()
	chromium := findChromium(t)
	n := launchNode(t, "start", "--bootstrap")
	n.readAdmin(t)
	client := gatewayClient(n.url)
	client["grant_types"] = []string{"authorization_code", "refresh_token"}
	idp := startProvider(t, testnode.FreeAddr(), nil, provided{
		Clients: []map[string]any{client},
		Groups:  map[string][]string{"grace": {"it", "<b>R&D</b>"}, "kim": {"engineering"}},
	})
	runBrowserScript(t, "first_call.mjs", "CHROMIUM="+chromium, "GATEWAY="+n.url, "ADMIN_TOKEN="+n.admin, "NODE_EXTRA_CA_CERTS="+n.CAFile(),
		"ISSUER="+idp.issuer, fmt.Sprint("CLIENT_ID=", client["client_id"]), fmt.Sprint("CLIENT_SECRET=", client["client_secret"]),
		"SERVER="+startEcho(t))
}
