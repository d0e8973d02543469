//go:build interop

package interop

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync/atomic"
	"testing"
	"time"
)

// speaker describes an official SDK's client program, which the tests run in the client scenarios of the MCP conformance suite.
type speaker struct {
	command []string // The server's URL is appended to this command.
	knows   func(scenario string) bool
	legacy  bool // legacy is set if the client must use an MCP revision before 2026-07-28.
}

// patient limits how long an SDK's client program may run in one conformance scenario. It is long enough for a busy machine.
const patient = 20 * time.Second

// scenarios runs the SDK's client in the chosen conformance scenarios, and skips those that it does not support. The parameter path decides
// whether the client connects directly or through a node.
func (s speaker) scenarios(t *testing.T, path way, choice ...string) report {
	t.Helper()
	at := takeScenarios(t, func(ctx context.Context, one scenario) error {
		if !s.knows(one.Name) {
			return nil
		}
		url, leave, err := path(one.URL)
		if err != nil {
			return err
		}
		defer leave()
		if s.legacy {
			url = legacyOnly(t, url)
		}
		return s.speak(ctx, t, one, url)
	})
	r := clientSuite(t, nil, at, choice...)
	maps.DeleteFunc(r.checks, func(scenario string, _ []check) bool { return !s.knows(scenario) })
	return r
}

func (s speaker) speak(ctx context.Context, t *testing.T, one scenario, url string) error {
	ctx, cancel := context.WithTimeout(ctx, patient)
	defer cancel()
	cmd := command(ctx, t, s.command[0], append(slices.Clone(s.command[1:]), url)...)
	cmd.Env = append(cmd.Env, "MCP_CONFORMANCE_SCENARIO="+one.Name, "MCP_CONFORMANCE_CONTEXT="+string(one.Context))
	printed, err := cmd.CombinedOutput()
	if err != nil {
		t.Logf("the client of %s at %s: %v\n%s", one.Name, url, err, tail(string(printed), 20))
	}
	return err
}

// way is a function that sets up a route to an MCP server, directly or through a node. It returns the URL for the
// client, and a function that removes the route.
type way func(server string) (url string, leave func(), err error)

// straight connects the client directly to the server, without a node.
func straight(server string) (string, func(), error) { return server, func() {}, nil }

// way returns a function that puts an MCP server behind this node, by adding it as a new upstream.
func (n *node) way(t *testing.T) way {
	t.Helper()
	n.apply(t, anything)
	var upstreams atomic.Int32
	return func(server string) (string, func(), error) {
		name := fmt.Sprintf("s%d", upstreams.Add(1))
		if _, err := n.try(t, "apply", "-f", written(t, fmt.Sprintf(another, name, server))); err != nil {
			return "", nil, err
		}
		leave := func() { n.sallyport(t, "delete", "upstream", name) }
		return shim(t, n.url+"/mcp/"+name, n.token, n.roots), leave, nil
	}
}

const anything = `
apiVersion: sallyport/v1
kind: Policy
metadata: {name: anything}
spec: {cedar: 'permit (principal in Role::"conformance", action, resource);'}
`

const another = `
apiVersion: sallyport/v1
kind: Upstream
metadata: {name: %s}
spec: {url: %q, credential: {grant: none}}
`
