package demo

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"os"
	"strings"

	"github.com/sallyport-gateway/sallyport/cmd/sallyport/demo/mcpserver"
	"github.com/sallyport-gateway/sallyport/cmd/sallyport/host"
	"github.com/sallyport-gateway/sallyport/crypto"
)

const (
	// NotesFlag is the flag of `sallyport demo` that makes the program act as the demo's stdio server.
	NotesFlag = "serve-notes"

	notesKeyFile = "notes.key"
)

// hostedServer is the demo's stdio server, under a host.
type hostedServer struct {
	url string
	key crypto.Secret
}

// startHost runs a host in this process. Outside a demo, the host has a machine or a user of its own.
func (s *environment) startHost(ctx context.Context) error {
	program, err := os.Executable()
	if err != nil {
		return fmt.Errorf("find the path of this program: %w", err)
	}
	listener, err := new(net.ListenConfig).Listen(ctx, "tcp", "127.0.0.1:0")
	if err != nil {
		return err
	}
	cfg := host.Config{
		URL: "http://" + listener.Addr().String(), Gateway: s.first().URL(), GatewayCA: s.first().CACertPath(),
		Servers: map[string]host.Server{"notes": {
			Command: []string{program, "demo", "--" + NotesFlag}, Secrets: map[string]string{mcpserver.NotesKeyVariable: "X-Api-Key"},
		}},
	}
	h, err := host.New(cfg, s.version, slog.Default())
	if err != nil {
		_ = listener.Close()
		return err
	}
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	stopped := make(chan error, 1)
	go func() { stopped <- h.Serve(ctx, listener) }()
	s.addCleanup(func() error { cancel(); return <-stopped })
	s.notes = hostedServer{cfg.ServerURL("notes"), crypto.SecretString(rand.Text())}
	return s.write(notesKeyFile, s.notes.key.ExposeString()+"\n")
}

// showStdioServer shows that each caller of a stdio server gets a process of its own, and that only the gateway can call the server.
func (t *tour) showStdioServer(ctx context.Context) error {
	var books []mcpserver.Notebook
	for _, a := range []agent{t.support, t.finance} {
		got, err := t.call(ctx, a, toolCall("notes", "add_note", map[string]any{"text": "hello"}))
		if err != nil {
			return err
		}
		var result struct{ StructuredContent mcpserver.Notebook }
		_ = json.Unmarshal(got.result, &result) // a malformed result has no notes
		books = append(books, result.StructuredContent)
		t.screen.gap()
	}
	t.screen.check(books[0].Notes == 1 && books[1].Notes == 1 && books[0].Process != books[1].Process,
		"sallyport host started a process for each agent: neither sees the other's note")
	t.screen.check(books[0].Key == fingerprint(t.notes.key), "the API key came from the gateway, as an environment variable")

	direct, err := http.NewRequestWithContext(ctx, http.MethodPost, t.notes.url, strings.NewReader("{}"))
	if err != nil {
		return err
	}
	resp, err := http.DefaultClient.Do(direct)
	if err != nil {
		return err
	}
	t.screen.check(resp.StatusCode == http.StatusUnauthorized, "the host refuses a call that bypasses the gateway")
	return resp.Body.Close()
}
