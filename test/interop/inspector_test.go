//go:build interop

package interop

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/modelcontextprotocol/go-sdk/mcp"
)

// maxSilence is how long an agent may go without responses after its node dies. The manual promises one second, and
// the rest allows for a busy machine.
const maxSilence = 5 * time.Second

// eraNames maps each MCP revision to its name in the MCP Inspector's command-line flags.
var eraNames = map[era]string{legacy: "legacy", modern: "modern"}

// held is an MCP session with `sallyport connect` that the MCP Inspector's background daemon keeps open across the Inspector's commands.
type held struct {
	env []string
	// starts is the path of a file with the PID of each `sallyport connect` process that the Inspector's daemon has started.
	starts string
}

// holdSession has the MCP Inspector open a session to a node through `sallyport connect`.
func holdSession(t *testing.T, n *node, e era) *held {
	t.Helper()
	// The paths of t.TempDir are too long for a Unix socket.
	dir, err := os.MkdirTemp("", "mcpdo")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	h := &held{
		env:    append(n.remembered(t), "MCP_INSPECTOR_DAEMON_DIR="+dir, "MCP_INSPECTOR_SECRET_STORE=file"),
		starts: filepath.Join(dir, "starts"),
	}
	said := filepath.Join(dir, "said")
	t.Cleanup(func() {
		if t.Failed() {
			text, err := os.ReadFile(said)
			t.Logf("connect said (%v):\n%s", err, tail(string(text), 40))
		}
	})
	t.Cleanup(func() {
		h.do(t, "daemon", "stop")
		await(t, "the end of connect", h.ended)
	})
	// This wrapper script records the PID of each `sallyport connect`. The Inspector's daemon silently restarts a server that has exited,
	// which would otherwise hide a crash.
	const counted = `echo "$$" >>"$1"; exec "$2" connect "$3" 2>>"$4"`
	h.do(t, "connect", "--era", eraNames[e], "--", "sh", "-c", counted, "sh", h.starts, n.program, n.endpoint(), said)
	return h
}

// servers returns the PIDs of all `sallyport connect` processes that the MCP Inspector's daemon has started.
func (h *held) servers() ([]int, error) {
	text, err := os.ReadFile(h.starts)
	if err != nil {
		return nil, err
	}
	var ids []int
	for _, line := range strings.Fields(string(text)) {
		id, err := strconv.Atoi(line)
		if err != nil {
			return nil, err
		}
		ids = append(ids, id)
	}
	return ids, nil
}

// ended returns nil once every `sallyport connect` process that the MCP Inspector's daemon started has exited.
func (h *held) ended() error {
	ids, err := h.servers()
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	for _, id := range ids {
		if !errors.Is(syscall.Kill(id, 0), syscall.ESRCH) {
			return fmt.Errorf("process %d goes on", id)
		}
	}
	return err
}

const sessionName = "held"

func (h *held) command(args ...string) []string {
	return append([]string{"--format", "json", "--connection", sessionName}, args...)
}

// do runs a command of mcpdo, the MCP Inspector's command line, in the open session, and returns its output.
func (h *held) do(t *testing.T, args ...string) string {
	t.Helper()
	printed, err := run(t, h.env, nodeModules(t, ".bin/mcpdo"), h.command(args...)...)
	if err != nil {
		t.Errorf("mcpdo %s: %v", strings.Join(args, " "), err)
	}
	return printed
}

func (h *held) list(t *testing.T) {
	t.Helper()
	var list mcp.ListToolsResult
	if printed := h.do(t, "tools/list"); json.Unmarshal([]byte(printed), &list) != nil || len(list.Tools) != 2 {
		t.Errorf("tools/list printed %s, want 2 tools", printed)
	}
}

func (h *held) look(t *testing.T, args ...string) {
	t.Helper()
	var result struct{ Content []struct{ Text string } }
	printed := h.do(t, append([]string{"tools/call", "look"}, args...)...)
	if json.Unmarshal([]byte(printed), &result) != nil || len(result.Content) != 1 || result.Content[0].Text != "looked" {
		t.Errorf("tools/call printed %s, want \"looked\"", printed)
	}
}

// watch starts an MCP Inspector command that subscribes to the test server's resource, and prints each update.
func (h *held) watch(t *testing.T) *process {
	t.Helper()
	return background(t, h.env, nodeModules(t, ".bin/mcpdo"), h.command("resources/subscribe", watched)...)
}

// awaitUpdate has the test server send resources/updated notifications until the subscribed MCP Inspector process prints a new one.
func (w *witness) awaitUpdate(t *testing.T, watcher *process) {
	t.Helper()
	updates := func() int { return strings.Count(watcher.printed.String(), "resources/updated") }
	before := updates()
	watcher.await(t, "an update of the watched resource", func() error {
		if err := w.changed(t.Context()); err != nil {
			return err
		}
		if updates() == before {
			return fmt.Errorf("the inspector has printed %d, none of them new", before)
		}
		return nil
	})
}

// A node crashes while the MCP Inspector has a call in flight through `sallyport connect`. That call and later ones must get responses,
// without a restart of `sallyport connect` or a new session.
func TestInspectorSessionSurvivesANodeCrash(t *testing.T) {
	for _, e := range []era{legacy, modern} {
		t.Run(string(e), func(t *testing.T) {
			w := startWitness(t, e)
			nodes := startCluster(t, w.url)
			h := holdSession(t, nodes[0], e)
			h.list(t)
			watcher := h.watch(t)
			w.awaitUpdate(t, watcher)
			dying := serving(t, nodes, func() { h.look(t) })
			opened := w.received("initialize")
			if sessions := map[era]int{legacy: 1, modern: 0}; opened != sessions[e] {
				t.Errorf("the upstream was asked for %d sessions, want %d", opened, sessions[e])
			}

			looked := w.calls("look")
			var work sync.WaitGroup
			defer work.Wait()
			defer w.release()
			var answered time.Time
			work.Go(func() {
				h.look(t, "hold:=true")
				answered = time.Now()
			})
			dying.await(t, "the call at the upstream", func() error {
				if w.calls("look") == looked {
					return fmt.Errorf("it has got %d calls, none of them new", looked)
				}
				return nil
			})
			died := time.Now()
			dying.end(t, syscall.SIGKILL)
			w.release()
			work.Wait()
			silence := answered.Sub(died)
			if silence > maxSilence {
				t.Errorf("the call in flight was answered %v after the node died, want %v at most", silence, maxSilence)
			}
			if again := w.calls("look") - looked; again != 2 {
				t.Errorf("the call in flight reached the upstream %d times, want 2: through the node that died and another", again)
			}

			h.list(t)
			h.look(t)
			w.awaitUpdate(t, watcher)
			t.Logf(
				"answered %v after the node died; list, call and update done after %v", silence.Round(time.Millisecond),
				time.Since(died).Round(time.Millisecond),
			)

			if servers, err := h.servers(); err != nil || len(servers) != 1 {
				t.Errorf("the inspector started connect as processes %d, %v, want one", servers, err)
			}
			if again := w.received("initialize"); again != opened {
				t.Errorf("the upstream received %d more initialize requests, want 0", again-opened)
			}
		})
	}
}

// load is the summary that the MCP Inspector prints after a load test.
type load struct {
	Requests, OK, ToolErrors, Errors int
	LatencyMS                        struct{ P50, Max float64 }
	ErrorMessages                    []struct{ Message string }
}

// A node is stopped while the MCP Inspector has several calls in flight. Calls of a read-only tool must all succeed. Calls of other tools
// must never reach the upstream twice, so those in flight may fail if the node is killed. After a graceful stop, none may fail.
func TestNodeFailoverUnderLoadRepeatsOnlyReadOnlyToolCalls(t *testing.T) {
	const atOnce = 4
	tests := map[string]struct {
		era     era
		tool    string
		signal  syscall.Signal // This signal stops the node.
		mayFail int
	}{
		"legacy, read-only, killed":       {era: legacy, tool: "look", signal: syscall.SIGKILL},
		"modern, read-only, killed":       {era: modern, tool: "look", signal: syscall.SIGKILL},
		"legacy, not repeatable, killed":  {era: legacy, tool: "note", signal: syscall.SIGKILL, mayFail: atOnce},
		"legacy, not repeatable, stopped": {era: legacy, tool: "note", signal: syscall.SIGTERM},
	}
	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			w := startWitness(t, test.era)
			nodes := startCluster(t, w.url)
			var printed struct{ Result load }
			env := nodes[0].remembered(t)
			var work sync.WaitGroup
			defer work.Wait()
			work.Go(func() {
				text, err := run(t, env, nodeModules(t, ".bin/mcp-inspector"), "--cli", "--format", "json", "--protocol-era", eraNames[test.era],
					"--method", "tools/call", "--tool-name", test.tool, "--load", "--load-duration", "5", "--load-rate", "50", "--load-concurrency",
					fmt.Sprint(atOnce),
					nodes[0].program, "connect", nodes[0].endpoint())
				if err != nil || json.Unmarshal([]byte(text), &printed) != nil {
					t.Errorf("inspector --load: %v; it printed %s", err, text)
				}
			})
			dying := serving(t, nodes, func() {
				before := w.calls(test.tool)
				await(t, "calls at the upstream", func() error {
					if n := w.calls(test.tool); n < before+20 {
						return fmt.Errorf("it has got %d", n)
					}
					return nil
				})
			})
			before := w.calls(test.tool)
			dying.end(t, test.signal)
			work.Wait()
			result := printed.Result
			t.Logf("%+v", result)
			if after := w.calls(test.tool) - before; after < 20 {
				t.Errorf("only %d calls reached the upstream after the signal, of %d", after, result.Requests)
			}
			if result.Errors+result.ToolErrors > test.mayFail {
				t.Errorf("%d of %d calls failed, want %d at most", result.Errors+result.ToolErrors, result.Requests, test.mayFail)
			}
			if longest := time.Duration(result.LatencyMS.Max * float64(time.Millisecond)); longest > maxSilence {
				t.Errorf("a call took %v, want %v at most", longest, maxSilence)
			}
			if reached := w.calls(test.tool); test.tool == "note" && (reached < result.OK || reached > result.Requests) {
				t.Errorf("%d calls reached the upstream, want between the %[3]d answered and the %[2]d made", reached, result.Requests, result.OK)
			}
		})
	}
}
