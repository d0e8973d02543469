//go:build interop

package interop

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// account is the YAML template of an upstream at which every user must connect their own OAuth account.
const account = `
---
apiVersion: sallyport/v1
kind: Upstream
metadata: {name: everything}
spec:
  url: %s
  credential: {grant: authorization_code, issuer: %q, clientID: sallyport, clientSecret: %q}
`

// The coding agents start before their user has connected an account at the upstream. They must still reach the gateway, and be offered
// its tool for connecting an account.
func TestCodingAgentsFindTheConnectToolBeforeAnAccountIsConnected(t *testing.T) {
	server := everythingServer(t, modern)
	gateway := startNode(t, server)
	idp := startEmbedded(t, gateway, "alice")
	secret := idp.ClientSecret("sallyport").ExposeString()
	gateway.apply(t, fmt.Sprintf(forAgents+account, gateway.url, idp.Issuer(), secret, server, idp.Issuer(), secret))
	token := gateway.sallyport(t, "token", "issue", "--agent", "ConformanceAgent", "--user", "corp#alice")
	t.Setenv("SALLYPORT_TOKEN", strings.TrimSpace(token))
	file := filepath.Join(t.TempDir(), "agent.token")
	if err := os.WriteFile(file, []byte(token), 0o600); err != nil {
		t.Fatal(err)
	}
	for name, agent := range codingAgents {
		t.Run(name, func(t *testing.T) {
			if agent.connected == simpleTool {
				agent.connected = "connect_everything"
			}
			installed := agent.install(t, gateway, "--token-file", file)
			if _, err := run(t, installed.env, "sh", "-c", installed.printed); err != nil {
				t.Fatal(err)
			}
			installed.finds(t)
		})
	}
}
