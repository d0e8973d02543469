//go:build interop

package interop

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/internal/testing/testnode"
)

// node is a running sallyport process. The test agent has full access to the node's only upstream, which is named "everything".
type node struct {
	*process
	testnode.Node
	program string
	url     string
	admin   string
	roots   *x509.CertPool
	token   string // the agent's gateway token
}

const resources = `
apiVersion: sallyport/v1
kind: Upstream
metadata: {name: everything}
spec:
  url: %s
  credential: {grant: none}
---
apiVersion: sallyport/v1
kind: Agent
metadata: {name: ConformanceAgent}
spec: {roles: [conformance]}
---
apiVersion: sallyport/v1
kind: Policy
metadata: {name: conformance}
spec:
  cedar: |
    permit (principal in Role::"conformance", action, resource in Upstream::"everything");
`

// startNode starts a single-node cluster, configures the given upstream and an agent, and issues the agent's token.
func startNode(t *testing.T, upstream string) *node {
	t.Helper()
	n := launchNode(t, "start", "--bootstrap")
	n.readAdmin(t)
	n.serve(t, upstream)
	n.issue(t)
	return n
}

// launchNode runs `sallyport node start` or `node join` with free ports and a new data directory, and waits until the node is ready.
func launchNode(t *testing.T, verb string, args ...string) *node {
	t.Helper()
	program, err := filepath.Abs("../../bin/sallyport")
	if err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(program); err != nil {
		t.Fatalf("%v: build it with make build, or run make test-interop", err)
	}
	n := &node{Node: testnode.OnLoopback(filepath.Join(t.TempDir(), "node")), program: program}
	n.url, n.process = n.URL(), background(t, nil, program, n.Args(verb, args...)...)
	n.roots, err = n.AwaitReady(t.Context(), n.Process)
	if err != nil {
		t.Fatal(err)
	}
	return n
}

// readAdmin reads the admin token that the first node of a cluster creates.
func (n *node) readAdmin(t *testing.T) {
	t.Helper()
	admin, err := n.AdminToken()
	if err != nil {
		t.Fatal(err)
	}
	n.admin = admin
}

// serve adds the given URL as the upstream "everything", with an agent that may call it.
func (n *node) serve(t *testing.T, upstream string) {
	t.Helper()
	file := filepath.Join(t.TempDir(), "resources.yaml")
	if err := os.WriteFile(file, fmt.Appendf(nil, resources, upstream), 0o600); err != nil {
		t.Fatal(err)
	}
	n.sallyport(t, "apply", "-f", file)
}

// issue has the node issue a gateway token for the agent.
func (n *node) issue(t *testing.T) {
	t.Helper()
	n.token = strings.TrimSpace(n.sallyport(t, "token", "issue", "--agent", "ConformanceAgent"))
}

func (n *node) endpoint() string { return n.url + "/mcp/everything" }

// sallyport runs a command as the administrator.
func (n *node) sallyport(t *testing.T, args ...string) string {
	t.Helper()
	printed, err := n.try(t, args...)
	if err != nil {
		t.Fatal(err)
	}
	return printed
}

// try runs a command as the administrator, and returns its error instead of failing the test.
func (n *node) try(t *testing.T, args ...string) (string, error) {
	t.Helper()
	printed, err := run(
		t, []string{"SALLYPORT_ADDR=" + n.url, "SALLYPORT_TOKEN=" + n.admin, "SALLYPORT_CACERT=" + n.CAFile()}, n.program, args...,
	)
	if err != nil {
		return "", fmt.Errorf("sallyport %s: %w", strings.Join(args, " "), err)
	}
	return printed, nil
}

// client returns an HTTP client that trusts the node's CA.
func (n *node) client() *http.Client {
	return &http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: n.roots}}}
}
