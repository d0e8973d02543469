//go:build interop

package interop

import (
	"crypto/rand"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/testing/testnode"
)

// framework is an agent framework, with the file in frameworks/ that connects it to the gateway.
type framework struct {
	name, file string
	// isQuick is set if `make test-interop` installs the framework. The others take too long to install, and need `make test-frameworks`.
	isQuick bool
	// endsRunAt401 is set if the framework aborts the agent's run with an exception when its token has expired. The other
	// frameworks pass the error to the model.
	endsRunAt401 bool
}

// frameworkApp is a running test application that is built with one agent framework, and that runs agents for several users.
type frameworkApp struct {
	framework
	*workplace
	url string
}

func startFrameworkApp(t *testing.T, f framework, w *workplace) *frameworkApp {
	t.Helper()
	if !f.isQuick && os.Getenv("ALL_FRAMEWORKS") == "" {
		t.Skip("only make test-frameworks installs this framework")
	}
	// This proxy catches a framework's telemetry: it receives every request that is not for loopback, refuses it, and fails the test.
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		t.Errorf("%s tried to reach %s: turn its telemetry off", f.name, r.Host)
		w.WriteHeader(http.StatusForbidden)
	}))
	t.Cleanup(proxy.Close)
	env := []string{
		"OPENAI_BASE_URL=" + w.model.url, "OPENAI_API_KEY=stub",
		"OPENAI_AGENTS_DISABLE_TRACING=1", "LANGSMITH_TRACING=false", "MASTRA_TELEMETRY_DISABLED=1",
		"NODE_USE_ENV_PROXY=1", "http_proxy=" + proxy.URL, "https_proxy=" + proxy.URL, "no_proxy=127.0.0.1",
	}
	program, script, trust := "node", "frameworks/serve.mjs", "NODE_EXTRA_CA_CERTS="
	if filepath.Ext(f.file) == ".py" {
		program, script, trust = "../../bin/_openai-agents/bin/python", "frameworks/serve.py", "SSL_CERT_FILE="
	}
	addr := testnode.FreeAddr()
	_, port, _ := strings.Cut(addr, ":")
	p := background(t, append(env, trust+w.node.CAFile()), program, script, f.file, port)
	if _, err := p.AwaitLine(p.printed, "listening"); err != nil {
		t.Fatal(err)
	}
	return &frameworkApp{framework: f, workplace: w, url: "http://" + addr}
}

// agentRun is one run of an agent, from its prompt to its final answer. The test supplies the language model's replies.
type agentRun struct {
	t     *testing.T
	turns chan modelTurn
	ended chan runOutcome
	// turn is the agent's current request to the model, which the test has yet to answer. Once the run has finished, outcome is set instead.
	turn    modelTurn
	outcome *runOutcome
}

// runOutcome is the result of an agent's run: the final answer, or the text of the exception that the framework raised.
type runOutcome struct {
	text string
	// failed is set if the framework raised an exception. It stays false if the app crashed, so that a crash cannot
	// satisfy a test that expects an exception.
	failed bool
}

// start has the app run an agent with the given token, and waits until the agent sends its first request to the model, or finishes.
func (a *frameworkApp) start(t *testing.T, token string) *agentRun {
	t.Helper()
	prompt, turns := a.model.newPrompt()
	r := &agentRun{t: t, turns: turns, ended: make(chan runOutcome, 1)}
	body := fmt.Sprintf(`{"url":%q,"token":%q,"prompt":%q}`, a.node.url+"/mcp", token, prompt)
	go func() {
		resp, err := http.Post(a.url, "application/json", strings.NewReader(body))
		if err != nil {
			r.ended <- runOutcome{text: "the app is unreachable: " + err.Error()}
			return
		}
		defer resp.Body.Close()
		text, err := io.ReadAll(resp.Body)
		r.ended <- runOutcome{text: string(text), failed: err == nil && resp.StatusCode == http.StatusInternalServerError}
	}()
	r.awaitTurn()
	return r
}

// startWith starts an agent's run, and checks that the model is offered the given tools. It retries, because on an overloaded machine the
// gateway's tool list can omit a slow upstream.
func (a *frameworkApp) startWith(t *testing.T, token string, tools ...string) (r *agentRun) {
	t.Helper()
	await(t, "a run with the tools", func() error {
		r = a.start(t, token)
		r.requireTurn()
		if slices.ContainsFunc(tools, func(tool string) bool { return !r.offers(tool) }) {
			err := fmt.Errorf("the model is offered %q, want %q", r.listTools(), tools)
			r.finish()
			return err
		}
		return nil
	})
	return r
}

func (r *agentRun) awaitTurn() {
	r.t.Helper()
	select {
	case r.turn = <-r.turns:
	case outcome := <-r.ended:
		r.outcome = &outcome
	case <-time.After(deadline):
		r.t.Fatal("the run neither asks the model nor ends")
	}
}

func (r *agentRun) requireTurn() {
	r.t.Helper()
	if r.outcome != nil {
		r.t.Fatalf("the run ended with %+v, want a request to the model", *r.outcome)
	}
}

func (r *agentRun) offers(name string) bool {
	return slices.Contains(r.listTools(), name)
}

func (r *agentRun) listTools() (names []string) {
	for _, tool := range r.turn.Tools {
		names = append(names, tool.Function.Name)
	}
	return names
}

// attempt makes the stub model request a tool call, and waits until the agent sends its next request to the model, or finishes.
func (r *agentRun) attempt(tool, arguments string) {
	r.t.Helper()
	r.turn.reply <- fmt.Sprintf(`{"role":"assistant","tool_calls":[{"id":%q,"type":"function","function":{"name":%q,"arguments":%q}}]}`,
		rand.Text(), tool, arguments)
	r.awaitTurn()
}

// call has the model call a tool, and checks that the result contains each wanted text.
func (r *agentRun) call(tool, arguments string, wanted ...string) (seen string) {
	r.t.Helper()
	r.attempt(tool, arguments)
	return r.wantResult(wanted...)
}

// wantResult returns the tool's result as the model sees it, which must contain each wanted text.
func (r *agentRun) wantResult(wanted ...string) (seen string) {
	r.t.Helper()
	r.requireTurn()
	last := r.turn.Messages[len(r.turn.Messages)-1]
	seen = string(last.Content)
	r.t.Logf("the model sees: %s", seen)
	for _, want := range wanted {
		if last.Role != "tool" || !strings.Contains(seen, want) {
			r.t.Fatalf("the model sees the %s message %q, want a tool message with %q", last.Role, seen, want)
		}
	}
	return seen
}

func (r *agentRun) wantFailure() {
	r.t.Helper()
	if r.outcome == nil || !r.outcome.failed {
		r.t.Fatalf("the run has the outcome %+v, want an exception", r.outcome)
	}
	r.t.Logf("the app sees: %s", tail(r.outcome.text, 3))
}

// finish has the model answer, and checks that the answer reaches the app.
func (r *agentRun) finish() {
	r.t.Helper()
	r.turn.reply <- `{"role":"assistant","content":"Done."}`
	r.awaitTurn()
	if r.outcome == nil || *r.outcome != (runOutcome{text: "Done."}) {
		r.t.Errorf("the run ended with %+v, want the model's answer", r.outcome)
	}
}
