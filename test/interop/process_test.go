//go:build interop

package interop

import (
	"bytes"
	"context"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/testing/testnode"
)

// deadline is how long a test waits for a command or a condition before it fails.
const deadline = testnode.Patience

// process is a program that runs until the test ends.
type process struct {
	*testnode.Process
	printed *testnode.Output
	wanted  bool // wanted is set if the test expects the process to exit.
}

// background starts a program, and shows the end of what it printed if the
// test fails.
func background(t *testing.T, env []string, program string, args ...string) *process {
	t.Helper()
	return typed(t, nil, env, program, args...)
}

// typed starts a program in the background, with input as its stdin.
func typed(t *testing.T, input io.Reader, env []string, program string, args ...string) *process {
	t.Helper()
	ctx, cancel := context.WithCancel(context.Background())
	cmd := command(ctx, t, program, args...)
	cmd.Env = append(cmd.Env, env...)
	printed := &testnode.Output{}
	cmd.Stdin = input
	cmd.Stdout = printed
	cmd.Stderr = printed
	started, err := testnode.Start(cmd)
	if err != nil {
		t.Fatalf("start %s: %v", program, err)
	}
	p := &process{Process: started, printed: printed}
	t.Cleanup(func() {
		if !p.Running() && !p.wanted {
			t.Errorf("%s ended before the test did: %v", p.Name(), p.Wait())
		}
		cancel()
		<-p.Ended()
		if t.Failed() {
			t.Logf("%s printed:\n%s", p.Name(), tail(printed.String(), 60))
		}
	})
	return p
}

// end stops the process with a signal during the test.
func (p *process) end(t *testing.T, signal syscall.Signal) {
	t.Helper()
	p.wanted = true
	if !p.Running() {
		t.Fatalf("%s has ended already: %v", p.Name(), p.Wait())
	}
	if err := p.Stop(signal); err != nil {
		t.Fatal(err)
	}
}

// await polls until the function ready returns nil. It fails the test after a timeout, or if the process exits.
func (p *process) await(t *testing.T, what string, ready func() error) {
	t.Helper()
	await(t, what, ready, p.Process)
}

// awaitListener waits until the program accepts connections at address.
func (p *process) awaitListener(t *testing.T, address string) {
	t.Helper()
	p.await(t, p.Name()+" to listen", func() error {
		conn, err := net.Dial("tcp", address)
		if err != nil {
			return err
		}
		return conn.Close()
	})
}

// await polls until the function ready returns nil. It fails the test after a timeout, or if one of the given processes exits.
func await(t *testing.T, what string, ready func() error, needs ...*testnode.Process) {
	t.Helper()
	if err := testnode.Await(context.Background(), func(context.Context) error { return ready() }, needs...); err != nil {
		t.Fatalf("wait for %s: %v", what, err)
	}
}

// run runs a program until it exits, and returns its standard output.
func run(t *testing.T, env []string, program string, args ...string) (string, error) {
	t.Helper()
	// The command ignores the cancellation of the test's context, because cleanup functions run commands after that cancellation.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(t.Context()), deadline)
	defer cancel()
	cmd := command(ctx, t, program, args...)
	cmd.Env = append(cmd.Env, env...)
	var stdout, stderr bytes.Buffer
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	err := cmd.Run()
	if err != nil {
		t.Logf("%s %s: %v\n%s", filepath.Base(program), strings.Join(args, " "), err, tail(stderr.String(), 40))
	}
	return stdout.String(), err
}

// command prepares a program with a temporary home directory, and with the programs of package.json first in its PATH. On cancellation, the
// program is asked to stop before it is killed.
func command(ctx context.Context, t *testing.T, program string, args ...string) *exec.Cmd {
	t.Helper()
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	cmd.WaitDelay = 20 * time.Second
	home := t.TempDir()
	cmd.Env = append(slices.DeleteFunc(os.Environ(), saysNobodyIsThere),
		"PATH="+nodeModules(t, ".bin")+string(os.PathListSeparator)+os.Getenv("PATH"),
		"HOME="+home, "XDG_CONFIG_HOME="+filepath.Join(home, ".config"), "MCP_REMOTE_CONFIG_DIR="+home,
	)
	return cmd
}

// saysNobodyIsThere reports whether an environment variable signals a CI run. The tests remove such variables, because some coding agents
// refuse to run interactively in CI.
func saysNobodyIsThere(variable string) bool {
	name, _, _ := strings.Cut(variable, "=")
	return name == "CI" || name == "CONTINUOUS_INTEGRATION" || name == "GITHUB_ACTIONS"
}

// nodeModules returns the absolute path of a file in node_modules, and fails the test if the file is not installed.
func nodeModules(t *testing.T, name string) string {
	t.Helper()
	path, err := filepath.Abs(filepath.Join("node_modules", name))
	if err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(path); err != nil {
		t.Fatalf("%v: install it with npm ci, or run make test-interop", err)
	}
	return path
}

func tail(text string, lines int) string {
	all := strings.Split(strings.TrimRight(text, "\n"), "\n")
	return strings.Join(all[max(0, len(all)-lines):], "\n")
}
