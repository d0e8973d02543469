package main

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"syscall"
	"testing"

	"github.com/modelcontextprotocol/go-sdk/mcp"
)

// manual returns the shell blocks of a section of docs/operate/install.md as one script.
func manual(t *testing.T, heading string) string {
	t.Helper()
	return pageScript(t, "operate/install.md", heading)
}

func pageScript(t *testing.T, page, heading string) string {
	t.Helper()
	_, section := cut(t, string(read(t, "../../docs", page)), "\n## "+heading+"\n")
	section, _, _ = strings.Cut(section, "\n## ")
	var script strings.Builder
	for _, block := range regexp.MustCompile("(?s)```sh\n(.*?)```").FindAllStringSubmatch(section, -1) {
		script.WriteString(block[1])
	}
	return strings.NewReplacer("\\\n", "", "amd64", runtime.GOARCH).Replace(script.String())
}

// cut is strings.Cut for text from the manual. It fails the test if the separator is missing, which means that the manual has changed.
func cut(t *testing.T, text, at string) (before, after string) {
	t.Helper()
	before, after, ok := strings.Cut(text, at)
	if !ok {
		t.Fatalf("the manual no longer has %q: change the test with it", at)
	}
	return before, after
}

// takeLine finds the given prefix in a script. It returns the remainder of that line, and all the following lines.
func takeLine(t *testing.T, script, prefix string) (line, rest string) {
	t.Helper()
	_, rest = cut(t, script, prefix)
	return cut(t, rest, "\n")
}

func built(t *testing.T, pattern string) string {
	t.Helper()
	files, err := filepath.Glob("../../bin/dist/" + pattern)
	if err != nil || len(files) != 1 {
		t.Fatalf("want one bin/dist/%s, found %q: run make dist with linux/%s in PLATFORMS", pattern, files, runtime.GOARCH)
	}
	return files[0]
}

func run(t *testing.T, cmd *exec.Cmd) string {
	t.Helper()
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s failed: %v\n%s", cmd, err, out)
	}
	return string(out)
}

// startNode runs cmd and waits until the node is serving. If the node exits instead, the returned error includes the node's log.
func startNode(t *testing.T, cmd *exec.Cmd) (stop func(), err error) {
	stderr, err := cmd.StderrPipe()
	check(t, err)
	check(t, cmd.Start())
	// The errors of Kill and Wait are ignored, because the test may have stopped the node already.
	t.Cleanup(func() { _, _ = cmd.Process.Kill(), cmd.Wait() })
	var log strings.Builder
	for lines := bufio.NewScanner(io.TeeReader(stderr, &log)); lines.Scan(); {
		if strings.Contains(lines.Text(), "serving at") {
			go io.Copy(io.Discard, stderr)
			return func() {
				check(t, cmd.Process.Signal(syscall.SIGTERM))
				check(t, cmd.Wait())
			}, nil
		}
	}
	return nil, fmt.Errorf("the node did not start (%v):\n%s", cmd.Wait(), &log)
}

// firstCall runs the quick start's commands that add an MCP server and call its tool. It starts that MCP server itself.
func firstCall(t *testing.T, shell func(script string) string) {
	type person struct {
		Name string `json:"name"`
	}
	server := mcp.NewServer(&mcp.Implementation{Name: "mine", Version: "1"}, nil)
	greet := func(_ context.Context, _ *mcp.CallToolRequest, p person) (*mcp.CallToolResult, any, error) {
		return &mcp.CallToolResult{Content: []mcp.Content{&mcp.TextContent{Text: "Hello, " + p.Name}}}, nil, nil
	}
	mcp.AddTool(server, &mcp.Tool{Name: "greet", Description: "Greets a person"}, greet)
	listener, err := net.Listen("tcp", "127.0.0.1:3000")
	check(t, err)
	defer listener.Close()
	go http.Serve(listener, mcp.NewStreamableHTTPHandler(func(*http.Request) *mcp.Server { return server }, nil))

	out := shell(pageScript(t, "start/quickstart.md", "Make a first call"))
	t.Log(out)
	wantText(t, out, "Greets a person", "Hello, Ada", "mine/greet")
}
