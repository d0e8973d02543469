//go:build kubernetes && linux

package kubernetes

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// waitTimeout limits every wait. It is generous, because Kubernetes starts slowly on a small, busy machine.
const waitTimeout = 10 * time.Minute

// try runs a command line whose arguments contain no spaces, and returns its output.
func try(timeout time.Duration, stdin, line string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	args := strings.Fields(line)
	var stderr bytes.Buffer
	cmd := exec.CommandContext(ctx, args[0], args[1:]...)
	cmd.Stdin, cmd.Stderr = strings.NewReader(stdin), &stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%s: %w\n%s%s", line, err, out, &stderr)
	}
	return strings.TrimSpace(string(out)), nil
}

func run(t *testing.T, line string) string {
	t.Helper()
	return pipe(t, "", line)
}

func pipe(t *testing.T, stdin, line string) string {
	t.Helper()
	out, err := try(2*waitTimeout, stdin, line)
	check(t, err)
	return out
}

// retry repeats a command until it succeeds.
func retry(t *testing.T, stdin, line string) (out string) {
	t.Helper()
	eventually(t, line, func() (err error) {
		out, err = try(time.Minute, stdin, line)
		return err
	})
	return out
}

// start runs a server in the background, with its output in /var/log. The server runs until the returned function is
// called or the test binary exits.
func start(t *testing.T, line string) (stop func()) {
	t.Helper()
	args := strings.Fields(line)
	log, err := os.OpenFile("/var/log/"+args[0]+".log", os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o644)
	check(t, err)
	defer log.Close()
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Stdout, cmd.Stderr = log, log
	check(t, cmd.Start())
	return func() {
		check(t, cmd.Process.Kill())
		_ = cmd.Wait() // The error only reports the signal that stopped the server.
	}
}

func eventually(t *testing.T, what string, done func() error) {
	t.Helper()
	deadline := time.Now().Add(waitTimeout)
	for err := done(); err != nil; err = done() {
		if time.Now().After(deadline) {
			t.Fatalf("waiting for %s: %v", what, err)
		}
		time.Sleep(2 * time.Second)
	}
}

func write(t *testing.T, path, content string) {
	t.Helper()
	check(t, os.MkdirAll(filepath.Dir(path), 0o755))
	check(t, os.WriteFile(path, []byte(content), 0o644))
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
