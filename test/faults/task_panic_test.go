//go:build faults

package faults

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

func TestPanicsInToolListParsingOrBackgroundJobsDoNotFailUnrelatedCalls(t *testing.T) {
	t.Parallel()
	const job, jobCondition = "share rate limits", "job/share rate limits"
	const hidden = "text-that-no-log-may-quote"
	r := startPoisonRun(t, steppedProgram(t), 0)
	c, ctx := r.cluster, r.ctx
	r.injectAt("list")
	r.must(c.put(ctx, "upstreams", "Upstream", "odd", object{"url": r.serveTool(poison, hidden), "insecure": true}))
	r.must(c.put(ctx, "upstreams", "Upstream", "well", object{"url": r.serveTool("harmless", ""), "insecure": true}))
	victim := r.issueToken("victim")
	stop := r.startBystander(r.issueToken("bystander"))
	defer stop()
	atEachNode := func(what string, check func(ctx context.Context, node int) error) {
		for node, n := range c.Nodes {
			r.must(c.await(ctx, what+" at "+n.ID, func(ctx context.Context) error {
				if lines := c.Findings.Lines(); len(lines) > 0 {
					return fmt.Errorf("%w: %s", errGaveUp, lines)
				}
				return check(ctx, node)
			}))
		}
	}

	atEachNode("the lists", func(ctx context.Context, node int) error {
		return errors.Join(
			r.listContains(ctx, node, victim, "/mcp/odd", "a bug in Sallyport"),
			r.listContains(ctx, node, victim, "/mcp", "well__harmless"),
			r.hasCondition(ctx, node, "panic/filter.(*Config).ParsePage", "warning"),
		)
	})
	r.must(os.WriteFile(filepath.Join(r.triggers, "job"), []byte(job), 0o600))
	atEachNode("the job's panic", func(ctx context.Context, node int) error {
		return r.hasCondition(ctx, node, "panic/health.ReportJob", "warning")
	})
	r.must(c.await(ctx, "the job to fail", func(ctx context.Context) error { return r.hasCondition(ctx, 0, jobCondition, "failing") }))
	if out, err := c.CLI(ctx, 0, "doctor"); err == nil || !strings.Contains(out.all(), "ParsePage has panicked") {
		t.Errorf("doctor ended with %v, want it to fail and to name the panic:\n%s", err, out.all())
	}

	r.must(errors.Join(os.Remove(filepath.Join(r.triggers, "job")), os.Remove(filepath.Join(r.triggers, "list"))))
	atEachNode("the recovery", func(ctx context.Context, node int) error {
		return errors.Join(r.hasCondition(ctx, node, jobCondition, "ok"), r.listContains(ctx, node, victim, "/mcp/odd", poison))
	})
	r.awaitCalls(ctx)
	stop()
	if stacks, leaks := r.countInLogs("node/gateway/filter/list.go:"), r.countInLogs(hidden); stacks < len(c.Nodes) || leaks > 0 {
		t.Errorf("the logs have the parser's stack %d times and the panic's value %d times, want %d and 0", stacks, leaks, len(c.Nodes))
	}
	if lines := c.Findings.Lines(); len(lines) > 0 {
		t.Error(strings.Join(lines, "\n"))
	}
}

// serveTool starts an upstream that lists one tool, and returns its URL.
func (r *poisonRun) serveTool(name, description string) string {
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, request *http.Request) {
		var m message
		_ = json.NewDecoder(request.Body).Decode(&m) // The error is ignored, because the gateway's health probes have no body.
		reply := object{"jsonrpc": "2.0", "id": m.ID}
		switch m.Method {
		case "server/discover":
			reply["result"] = object{
				"resultType": "complete", "supportedVersions": []string{"2026-07-28"}, "capabilities": object{"tools": object{}},
			}
		case "tools/list":
			tool := object{"name": name, "description": description, "inputSchema": object{"type": "object"}}
			reply["result"] = object{"resultType": "complete", "tools": []object{tool}}
		default:
			reply["error"] = object{"code": -32601, "message": "no such method"}
		}
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(reply)
	}))
	// The default listener is replaced, because nodes in their own network namespaces cannot reach the test's loopback address.
	l, err := net.Listen("tcp", net.JoinHostPort(r.cluster.Network.Host(), "0"))
	r.must(errors.Join(err, server.Listener.Close()))
	server.Listener = l
	server.Start()
	r.t.Cleanup(server.Close)
	return server.URL
}

// listContains returns nil if the response to tools/list at a path contains the text.
func (r *poisonRun) listContains(ctx context.Context, node int, token, path, text string) error {
	const body = `{"jsonrpc":"2.0","id":1,"method":"tools/list","params":{"_meta":{` +
		`"io.modelcontextprotocol/protocolVersion":"2026-07-28","io.modelcontextprotocol/clientCapabilities":{}}}}`
	resp, err := r.cluster.do(ctx, node, http.MethodPost, path, token, http.Header{
		"Accept": {"application/json, text/event-stream"}, "Mcp-Protocol-Version": {"2026-07-28"}, "Mcp-Method": {"tools/list"},
	}, []byte(body))
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	got, err := io.ReadAll(resp.Body)
	if err == nil && !strings.Contains(string(got), text) {
		return fmt.Errorf("the list at %s is %s, want %q in it", path, got, text)
	}
	return err
}

// hasCondition returns nil if a node's /v1/status lists the health condition with the given name ("kind/subject") in the given state.
func (r *poisonRun) hasCondition(ctx context.Context, node int, name, state string) error {
	var s struct {
		Conditions []struct{ Kind, Subject, State string }
	}
	if err := r.cluster.get(ctx, node, "/v1/status", &s); err != nil {
		return err
	}
	kind, subject, _ := strings.Cut(name, "/")
	if !slices.Contains(s.Conditions, struct{ Kind, Subject, State string }{kind, subject, state}) {
		return fmt.Errorf("the conditions are %v, want %s to be %s", s.Conditions, name, state)
	}
	return nil
}
