//go:build faults && upgrade

package faults

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/testing/testnode"
)

// connected is an MCP client behind `sallyport connect`, which fails over to another node when the current one stops.
// Its agent acts for a user.
type connected struct {
	name     string
	cmd      *exec.Cmd
	in       io.WriteCloser
	out      *bufio.Scanner
	answered atomic.Int64
}

// connect starts a client with its own `sallyport connect` process.
func (c *Cluster) connect(ctx context.Context, program, name, token string) (*connected, error) {
	log, err := os.Create(filepath.Join(c.dir, name+".log"))
	if err != nil {
		return nil, err
	}
	defer log.Close() // Closing the log here is safe, because the child process has its own file descriptor.
	cmd := exec.CommandContext(ctx, program, "connect", c.Nodes[0].URL+"/mcp")
	cmd.Env = testnode.Environ("SALLYPORT_TOKEN="+token, "SALLYPORT_CACERT="+c.caFile, "SALLYPORT_CONFIG_DIR="+c.dir)
	cmd.Stderr = log
	in, err := cmd.StdinPipe()
	if err != nil {
		return nil, err
	}
	out, err := cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	return &connected{name: name, cmd: cmd, in: in, out: bufio.NewScanner(out)}, cmd.Start()
}

// run calls the tools in turn until ctx is done. Every call must return the tool's result.
func (c *connected) run(ctx context.Context, f *Findings, tools ...string) {
	for n := 0; ctx.Err() == nil; n++ {
		tool := tools[n%len(tools)]
		if err := c.call(n, tool); err != nil {
			f.Add("call failed", "call %d of %s, of %s: %v", n, c.name, tool, err)
		}
		wait(ctx, 50*time.Millisecond)
	}
	if err := c.in.Close(); err != nil {
		f.Add("harness", "%v", err)
	}
	if err := c.cmd.Wait(); err != nil {
		f.Add("connect failed", "%s: %v", c.name, err)
	}
}

func (c *connected) call(n int, tool string) error {
	const request = `{"jsonrpc":"2.0","id":%d,"method":"tools/call","params":{"name":%q,"arguments":{"call":%q},` +
		`"_meta":{"io.modelcontextprotocol/protocolVersion":"2026-07-28","io.modelcontextprotocol/clientCapabilities":{}}}}` + "\n"
	if _, err := fmt.Fprintf(c.in, request, n, tool, fmt.Sprintf("%s-%d", c.name, n)); err != nil {
		return err
	}
	for c.out.Scan() {
		var answer struct{ ID *int }
		if json.Unmarshal(c.out.Bytes(), &answer) != nil || answer.ID == nil || *answer.ID != n {
			continue // Skip notifications and any other message without this call's id.
		}
		if !strings.Contains(c.out.Text(), `"text":"noted"`) {
			return fmt.Errorf("the answer is %s", c.out.Text())
		}
		c.answered.Add(1)
		return nil
	}
	return fmt.Errorf("there is no answer: %w", c.out.Err())
}
