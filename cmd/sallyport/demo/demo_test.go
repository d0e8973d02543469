package demo

import (
	"bytes"
	"context"
	"errors"
	"io"
	"io/fs"
	"log"
	"log/slog"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/sallyport-gateway/sallyport/api/client"
	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/cmd/sallyport/demo/mcpserver"
	"github.com/sallyport-gateway/sallyport/crypto"
)

// TestMain makes the test binary act as the demo's stdio MCP server if it is started with NotesFlag, because the demo runs
// its own executable for that.
func TestMain(m *testing.M) {
	if !slices.Contains(os.Args, "--"+NotesFlag) {
		os.Exit(m.Run())
	}
	if err := mcpserver.ServeNotes(context.Background()); err != nil {
		log.Fatal(err)
	}
}

// onStage starts the demo's nodes, identity provider and MCP servers for one test, and stops them when the test finishes.
func onStage(t *testing.T) *environment {
	t.Helper()
	s, err := startEnvironment(t.Context(), "test")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := s.stop(); err != nil {
			t.Error(err)
		}
	})
	return s
}

// This test runs the whole demo. It also checks that no token or client secret appears in the output or in the logs.
func TestEveryDemoCheckPassesOnRealNodes(t *testing.T) {
	s := onStage(t)
	var out bytes.Buffer
	if err := s.present(t.Context(), Config{Version: "test", Out: &out, Exit: true}); err != nil {
		t.Errorf("the demo failed: %v:\n%s", err, out.String())
	}
	// Also print the example commands that follow the tour, so that the checks of the output cover them.
	if err := s.printExamples(t.Context(), newScreen(&out, os.Getenv), "/usr/local/bin/sallyport"); err != nil {
		t.Error(err)
	}
	text := out.String()
	for _, want := range []string{
		"All 54 checks in 14 steps passed.", "HTTP/3.0, 200 OK", "HTTP/3.0, 401 Unauthorized",
		"error 1001: FinanceAgent is not allowed to call the tool", "tools: query_ledger\n",
		"by policy finance, with credential accounting:gateway",
		"The agent Assistant asks to", "by policy assistants, people, with credential calendar:user/corp#ada",
		"meetings:user/corp#grace",
		"the provider saw 1 refresh token, and none twice", "steps passed.\n\nWhere to go next\n",
	} {
		if !strings.Contains(text, want) {
			t.Errorf("the demo does not say %q:\n%s", want, text)
		}
	}
	for line := range strings.Lines(text) {
		// Lines with the demo's directory may exceed 80 columns, because users must be able to copy the whole path.
		if columns := utf8.RuneCountInString(strings.TrimSuffix(line, "\n")); columns > 80 && !strings.Contains(line, s.dir) {
			t.Errorf("a line has %d columns, want at most 80: %s", columns, line)
		}
	}

	// This pattern finds leaked secrets. For a JWT it requires a dot after the "eyJ" part, because a Base64 hash in the audit log
	// can contain "eyJ" by chance.
	secret := regexp.MustCompile(
		`spt_[0-9A-Za-z]{8}|spa_[0-9A-Za-z]{8}|eyJ[\w-]+\.|` + regexp.QuoteMeta(s.provider.ClientSecret(oauthClient).ExposeString()),
	)
	if !secret.Match(s.read(t, tokenFile)) || !secret.Match(s.read(t, secretFile)) || !secret.Match(s.read(t, "node/admin.token")) {
		t.Fatal("test setup: the pattern does not match the demo's known secrets")
	}
	audit, err := fs.Glob(os.DirFS(s.dir), "node/audit/*.jsonl")
	if err != nil || len(audit) == 0 {
		t.Fatalf("found no audit files (err %v)", err)
	}
	for _, name := range append(audit, logFile, resourcesFile) {
		if found := secret.Find(s.read(t, name)); found != nil {
			t.Errorf("%s holds a secret that begins with %.8s", name, found)
		}
	}
	if found := secret.FindString(text); found != "" {
		t.Errorf("a secret that begins with %.8s is on the screen", found)
	}
}

func (s *environment) read(t *testing.T, name string) []byte {
	t.Helper()
	content, err := os.ReadFile(filepath.Join(s.dir, name))
	if err != nil {
		t.Fatal(err)
	}
	return content
}

// The demo writes an example policy to permit.yaml. That policy must allow the denied call, and match the advice in the denial message.
func TestDemosExamplePolicyAllowsTheCallThatWasDenied_Long(t *testing.T) {
	t.Parallel()
	s := onStage(t)
	finance, err := s.newAgent(t.Context(), financeAgent, "")
	if err != nil {
		t.Fatal(err)
	}
	write := toolCall("accounting", "write_transaction", map[string]any{"account": "travel", "amount": -1, "memo": "x"})
	got, err := finance.send(t.Context(), write)
	if err != nil {
		t.Fatal(err)
	}
	documents, err := manifest.ParseYAML(permitFile, s.read(t, permitFile))
	if err != nil || len(documents) != 1 {
		t.Fatalf("parsed %d documents (err %v), want 1", len(documents), err)
	}
	policy, ok := documents[0].Resource.(*manifest.Policy)
	if !ok {
		t.Fatalf("the document is a %T, want a policy", documents[0].Resource)
	}
	rule := policy.Spec.Allow[0]
	if want := rule.Agents[0] + " access to " + rule.Tools[0]; !got.denied() || !strings.HasSuffix(got.advice(), want) {
		t.Errorf("advice = %q, want a denial that ends with %q", got.advice(), want)
	}
	if _, err := s.admin.Put(t.Context(), policy, client.PutOptions{}); err != nil {
		t.Fatal(err)
	}
	if got, err = finance.send(t.Context(), write); err != nil || got.failure != nil || got.result == nil {
		t.Errorf("call with the policy = %+v, %v, want a result", got, err)
	}
}

// watched is a writer that runs a callback once a given text has been written to it.
type watched struct {
	bytes.Buffer
	text string
	then func()
}

func (w *watched) Write(p []byte) (int, error) {
	n, err := w.Buffer.Write(p)
	if w.then != nil && strings.Contains(w.String(), w.text) {
		w.then()
		w.then = nil
	}
	return n, err
}

func TestDemoRunsUntilInterruptedAndThenRemovesItsFiles_Long(t *testing.T) {
	place := t.TempDir()
	t.Setenv("TMPDIR", place)
	structured := slog.Default()
	plain := log.Writer()
	flags := log.Flags()

	ctx, interrupt := context.WithTimeout(t.Context(), time.Minute)
	defer interrupt()
	full := make(chan struct{})
	out := &watched{text: "VS Code", then: func() { close(full) }}
	done := make(chan error, 1)
	go func() { done <- Run(ctx, Config{Version: "test", Executable: "/usr/local/bin/sallyport", Out: out}) }()
	select {
	case <-full:
	case err := <-done:
		t.Fatalf("the demo ended early: %v", err)
	}

	files, err := filepath.Glob(place + "/*/" + tokenFile)
	if err != nil || len(files) != 1 {
		t.Fatalf("token files %v, %v, want one", files, err)
	}
	token, err := os.ReadFile(files[0])
	if err != nil {
		t.Fatal(err)
	}
	if kind, _, err := crypto.ParseToken(strings.TrimSpace(string(token))); err != nil || kind != crypto.GatewayToken {
		t.Errorf("the token file has a token of kind %q (err %v), want a gateway token", kind, err)
	}
	if info, err := os.Stat(files[0]); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("mode of the token file: %v, %v, want 0600", info.Mode(), err)
	}

	awaitTraffic(ctx, t, filepath.Dir(files[0]))

	interrupt()
	if err := <-done; err != nil {
		t.Error(err)
	}
	if left, err := os.ReadDir(place); err != nil || len(left) != 0 {
		t.Errorf("temporary files = %v (err %v), want none", left, err)
	}
	if slog.Default() != structured || log.Writer() != plain || log.Flags() != flags {
		t.Error("the demo did not restore the default loggers")
	}
}

func TestInterruptedTourCleansUpWithoutReportingFailure_Long(t *testing.T) {
	place := t.TempDir()
	t.Setenv("TMPDIR", place)
	ctx, interrupt := context.WithCancelCause(t.Context())
	cause := errors.New("enough")
	out := &watched{text: "2  FinanceAgent", then: func() { interrupt(cause) }}
	if err := Run(ctx, Config{Version: "test", Out: out, Exit: true}); !errors.Is(err, cause) {
		t.Errorf("the demo ended with %v, want %v", err, cause)
	}
	if strings.Contains(out.String(), "FAILED") {
		t.Errorf("being interrupted is shown as a failure:\n%s", out.String())
	}
	if left, err := os.ReadDir(place); err != nil || len(left) != 0 {
		t.Errorf("temporary files = %v (err %v), want none", left, err)
	}
}

func TestDemoFailsWithoutATemporaryDirectory(t *testing.T) {
	t.Setenv("TMPDIR", filepath.Join(t.TempDir(), "missing"))
	err := Run(t.Context(), Config{Version: "test", Out: &bytes.Buffer{}, Exit: true})
	if !errors.Is(err, fs.ErrNotExist) || !strings.HasPrefix(err.Error(), "start the demo: create a temporary directory: ") {
		t.Errorf("Run = %v, want ErrNotExist from creating the temporary directory", err)
	}
}

type closed struct{}

func (closed) Write([]byte) (int, error) { return 0, io.ErrClosedPipe }

func TestDemoStopsWhenOutputFails_Long(t *testing.T) {
	t.Parallel()
	s := onStage(t)
	for _, exit := range []bool{true, false} {
		if err := s.present(t.Context(), Config{Version: "test", Out: closed{}, Exit: exit}); !errors.Is(err, io.ErrClosedPipe) {
			t.Errorf("with Exit = %t: err = %v, want ErrClosedPipe", exit, err)
		}
	}
}

func TestDemoFailsIfACheckFails_Long(t *testing.T) {
	t.Parallel()
	s := onStage(t)
	// Stop the demo's CRM server, so that the step of the tour that calls it fails.
	s.crm.Close()
	var out bytes.Buffer
	if err := s.present(t.Context(), Config{Out: &out, Exit: true}); err == nil || !strings.Contains(out.String(), "FAILED") {
		t.Errorf("err = %v, want an error and FAILED in the output:\n%s", err, out.String())
	}
}
