//go:build interop

package interop

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync"
	"testing"
)

// driverEnv names an environment variable. If it is set, the test binary runs no tests, and instead posts the conformance suite's current
// scenario to the URL in the variable.
const driverEnv = "SALLYPORT_INTEROP_DRIVER"

// The MCP conformance suite starts this test binary as its client, once for each scenario. In that case TestMain runs no tests, and only
// passes the scenario on to the test that started the suite.
func TestMain(m *testing.M) {
	if at := os.Getenv(driverEnv); at != "" {
		if err := hand(at); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
		return
	}
	os.Exit(m.Run())
}

// scenario is a test case that the MCP conformance suite asks a client to run.
type scenario struct {
	Name    string
	Version era
	URL     string // This is the URL of the scenario's MCP server.
	Context json.RawMessage
}

func hand(at string) error {
	body, err := json.Marshal(scenario{
		Name: os.Getenv("MCP_CONFORMANCE_SCENARIO"), Version: era(os.Getenv("MCP_CONFORMANCE_PROTOCOL_VERSION")), URL: os.Args[len(os.Args)-1],
		Context: json.RawMessage(or(os.Getenv("MCP_CONFORMANCE_CONTEXT"), "{}")),
	})
	if err != nil {
		return err
	}
	resp, err := http.Post(at, "application/json", bytes.NewReader(body))
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	said, err := io.ReadAll(resp.Body)
	if err != nil {
		return err
	}
	if resp.StatusCode != http.StatusOK {
		return fmt.Errorf("%s", said)
	}
	return nil
}

// takeScenarios starts an HTTP server that receives conformance scenarios, and returns its URL. The server calls the function run for each
// scenario, and responds when that function returns.
func takeScenarios(t *testing.T, run func(context.Context, scenario) error) (at string) {
	t.Helper()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var s scenario
		if err := json.NewDecoder(r.Body).Decode(&s); err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}
		if err := run(r.Context(), s); err != nil {
			http.Error(w, err.Error(), http.StatusBadGateway)
		}
	}))
	t.Cleanup(server.Close)
	return server.URL
}

func or(text, otherwise string) string {
	if text == "" {
		return otherwise
	}
	return text
}

// driver makes a node act as the client of the conformance suite's servers. It plays the operator who configures the upstream, the agent
// that calls, and the user who connects an account when asked.
type driver struct {
	t       *testing.T
	node    *node
	token   string // token is a gateway token that lets the agent act for the signed-in user.
	browser *browser

	mu   sync.Mutex // mu protects the fields below.
	runs int
	said map[string]string // said maps each scenario's name to a description of its outcome, which the test prints.
}

// startDriver returns a driver and the URL to which conformance scenarios are posted. The browser b must already be signed in.
func startDriver(t *testing.T, n *node, token string, b *browser) (d *driver, at string) {
	t.Helper()
	d = &driver{t: t, node: n, token: token, browser: b, said: map[string]string{}}
	return d, takeScenarios(t, d.take)
}

func (d *driver) take(ctx context.Context, s scenario) error {
	err := d.run(ctx, s)
	said := "it called the tool"
	if err != nil {
		said = err.Error()
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.said[s.Name] = said
	return err
}

// calls is how many tool calls must succeed in each conformance scenario. One is not enough, because some scenarios change the server's
// behaviour after the first call.
const calls = 2

// patience is the most times that the simulated user connects their account in one scenario. A correct gateway stops asking sooner.
const patience = 5

func (d *driver) run(ctx context.Context, s scenario) error {
	if !strings.HasPrefix(s.Name, "auth/") {
		return fmt.Errorf("%s is not about authorization", s.Name)
	}
	name := d.name()
	if err := d.configure(name, s); err != nil {
		return err
	}
	connected := 0
	for done := 0; done < calls; {
		_, err := d.node.ask(ctx, s.Version, name, d.token, "test-tool")
		if err == nil {
			done++
			continue
		}
		link := userLink.FindString(err.Error())
		if link == "" || connected == patience {
			return fmt.Errorf("after %d connections and %d calls: %w", connected, done, err)
		}
		if err := d.connect(ctx, link); err != nil {
			return fmt.Errorf("connection %d: %w", connected+1, err)
		}
		connected++
	}
	return nil
}

// name returns an unused name for an upstream.
func (d *driver) name() string {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.runs++
	return fmt.Sprintf("s%d", d.runs)
}

// outcome returns the result of a scenario.
func (d *driver) outcome(scenario string) string {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.said[scenario]
}

// configure adds the scenario's server as an upstream, with the OAuth client settings that the scenario supplies, as an operator would.
func (d *driver) configure(name string, s scenario) error {
	var known struct {
		Client string `json:"client_id"`
		Secret string `json:"client_secret"`
		Key    string `json:"private_key_pem"`
		Issuer string `json:"issuer"`
		IdP    string `json:"idp_issuer"`
	}
	if err := json.Unmarshal(s.Context, &known); err != nil {
		return err
	}
	credential := map[string]any{"grant": "authorization_code"}
	// This scenario tests client metadata documents. They must be selected explicitly, because a gateway on a private network uses dynamic
	// client registration by default.
	if s.Name == "auth/basic-cimd" {
		credential["registration"] = "document"
	}
	switch {
	case known.IdP != "" || strings.HasPrefix(s.Name, "auth/dpop") || strings.HasPrefix(s.Name, "auth/wif"):
		return fmt.Errorf("%s needs what this gateway does not do", s.Name)
	case known.Key != "":
		credential = map[string]any{"grant": "client_credentials", "clientID": known.Client, "privateKey": known.Key}
	case strings.HasPrefix(s.Name, "auth/client-credentials"):
		credential = map[string]any{"grant": "client_credentials", "clientID": known.Client, "clientSecret": known.Secret}
	case known.Client != "":
		credential["clientID"] = known.Client
		credential["clientSecret"] = known.Secret
		credential["issuer"] = known.Issuer
	}
	document, err := json.Marshal(map[string]any{
		"apiVersion": "sallyport/v1", "kind": "Upstream", "metadata": map[string]any{"name": name},
		"spec": map[string]any{"url": s.URL, "credential": credential},
	})
	if err != nil {
		return err
	}
	// The document is JSON, which `sallyport apply` accepts because JSON is valid YAML.
	_, err = d.node.try(d.t, "apply", "-f", written(d.t, string(document)))
	return err
}

// connect has the user open the link and connect their account.
func (d *driver) connect(ctx context.Context, link string) error {
	p, err := d.browser.open(ctx, link)
	if err != nil {
		return err
	}
	if p, err = d.browser.consent(ctx, p); err != nil {
		return err
	}
	return p.connected()
}
