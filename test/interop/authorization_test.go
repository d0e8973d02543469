//go:build interop

package interop

import (
	"encoding/json"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/goccy/go-yaml"

	"github.com/sallyport-gateway/sallyport/internal/testing/testnode"
)

var clientFolder = regexp.MustCompile(`^(.+)-\d{4}-\d\d-\d\dT[0-9-]+Z$`)

// clientSuite runs the chosen client scenarios of the MCP conformance suite, and returns their results. For each scenario, the suite starts
// a copy of this test binary, which posts the scenario to the given URL.
func clientSuite(t *testing.T, env []string, at string, choice ...string) report {
	t.Helper()
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	out := t.TempDir()
	args := append([]string{"client", "--command", self, "--timeout", "90000", "-o", out}, choice...)
	printed, err := run(t, append(env, driverEnv+"="+at), nodeModules(t, ".bin/conformance"), args...)
	r := report{checks: map[string][]check{}, conforms: err == nil}
	walked := filepath.WalkDir(out, func(path string, _ fs.DirEntry, err error) error {
		if err != nil || filepath.Base(path) != "checks.json" {
			return err
		}
		folder, err := filepath.Rel(out, filepath.Dir(path))
		if err != nil {
			return err
		}
		name := clientFolder.FindStringSubmatch(filepath.ToSlash(folder))
		if name == nil {
			return fmt.Errorf("result folder %q has no scenario in its name", folder)
		}
		data, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		var checks []check
		if err := json.Unmarshal(data, &checks); err != nil {
			return fmt.Errorf("%s: %w", folder, err)
		}
		r.checks[name[1]] = checks
		return nil
	})
	if walked != nil || len(r.checks) == 0 {
		t.Fatalf("the conformance suite left no results (%v); it printed:\n%s", walked, tail(printed, 40))
	}
	return r
}

// aboutAuthorization lists the conformance suite's OAuth client scenarios for an MCP revision. The result scored has those that the
// revision requires, and others has the optional ones.
func aboutAuthorization(t *testing.T, revision era) (scored, others []string) {
	t.Helper()
	data, err := os.ReadFile(nodeModules(t, filepath.Join("@modelcontextprotocol/conformance/requirements", string(revision)+".yaml")))
	if err != nil {
		t.Fatal(err)
	}
	var requirements struct {
		Client    []string `yaml:"client"`
		NotScored []struct {
			Scenario string `yaml:"scenario"`
		} `yaml:"not_scored"`
	}
	if err := yaml.Unmarshal(data, &requirements); err != nil {
		t.Fatal(err)
	}
	for _, name := range requirements.Client {
		if strings.HasPrefix(name, "auth/") {
			scored = append(scored, name)
		}
	}
	for _, one := range requirements.NotScored {
		if strings.HasPrefix(one.Scenario, "auth/") {
			others = append(others, one.Scenario)
		}
	}
	if len(scored) == 0 {
		t.Fatalf("the requirements of %s list no client scenario about authorization", revision)
	}
	return scored, others
}

// unmet maps each OAuth conformance scenario that the gateway is allowed to fail to the reason.
var unmet = map[string]string{
	"auth/enterprise-managed-authorization": "nobody can sign in at the identity provider of the suite, " +
		"which hands its client an ID token instead",
	"auth/dpop":           "access tokens are not bound to keys",
	"auth/dpop-nonce":     "access tokens are not bound to keys",
	"auth/wif-jwt-bearer": "workload identities are not used as a grant",
}

// meets reports whether a conformance scenario passed without warnings. One warning is tolerated, in auth/basic-cimd: the suite expects
// the client metadata document at a fixed URL, but the gateway serves the document at its own URL.
func (r report) meets(name string, n *node) bool {
	warnings := r.with(name, "WARNING")
	if name == "auth/basic-cimd" {
		return len(r.with(name, "FAILURE")) == 0 && len(warnings) == 1 && strings.HasPrefix(warnings[0].Details.ClientID, n.url+"/oauth/client/")
	}
	return r.hasPassed(name) && len(warnings) == 0
}

// The gateway acts as the OAuth client of the conformance suite's MCP servers and authorization servers.
func TestGatewayPassesTheOAuthClientConformanceScenarios(t *testing.T) {
	t.Parallel()
	for _, revision := range []era{legacy, modern} {
		t.Run(string(revision), func(t *testing.T) {
			n := startNode(t, startWitness(t, modern).url)
			d, at := signedIn(t, n)
			got := clientSuite(t, n.trusting(), at, "--requirements", string(revision))
			scored, others := aboutAuthorization(t, revision)
			var table strings.Builder
			held := 0
			for i, name := range slices.Concat(scored, others) {
				verdict := "pass"
				switch why, excused := unmet[name]; {
				case got.meets(name, n) && i < len(scored):
					held++
				case got.meets(name, n):
				case excused:
					verdict = "not met: " + why
				default:
					verdict = "FAIL"
					t.Errorf("scenario %s failed: %s; outcome: %s", name, got.failures(name), d.outcome(name))
				}
				fmt.Fprintf(&table, "%-42s %s\n", name, verdict)
			}
			t.Logf("%d of %d scored scenarios hold\n%s", held, len(scored), table.String())
		})
	}
}

// signedIn signs the user alice in at the node, and starts a driver that runs OAuth conformance scenarios as her. It
// returns the driver and its URL.
func signedIn(t *testing.T, n *node) (d *driver, at string) {
	t.Helper()
	idp := startProvider(t, testnode.FreeAddr(), nil, provided{Clients: []map[string]any{gatewayClient(n.url)}})
	n.apply(t, fmt.Sprintf(people, n.url, idp.issuer, oddSecret))
	token := strings.TrimSpace(n.sallyport(t, "token", "issue", "--agent", "Assistant", "--user", "corp#alice"))
	b := newBrowser(t, n, n.url)
	if _, err := b.login(t.Context(), n.url+"/connect", "alice"); err != nil {
		t.Fatal(err)
	}
	return startDriver(t, n, token, b)
}

// Servers of MCP 2025-03-26 publish no OAuth resource metadata, and some publish no authorization server metadata either. The gateway must
// still obtain tokens for them.
func TestGatewayObtainsTokensForUpstreamsThatPublishNoOAuthMetadata(t *testing.T) {
	t.Parallel()
	n := startNode(t, startWitness(t, modern).url)
	d, at := signedIn(t, n)
	got := clientSuite(t, n.trusting(), at, "--suite", "backcompat")
	for _, name := range []string{"auth/2025-03-26-oauth-metadata-backcompat", "auth/2025-03-26-oauth-endpoint-fallback"} {
		if !got.meets(name, n) {
			t.Errorf("%s failed, want it to pass: %s; outcome: %s", name, got.failures(name), d.outcome(name))
		}
	}
}
