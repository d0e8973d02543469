//go:build faults

package faults

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"testing"
	"time"
)

// The setting onStale allows nodes to serve from stale state for an hour. The edge is cut off from the only voter, and must keep serving
// calls, even after it is killed and restarted during the partition.
func TestPartitionedEdgeKeepsServingWhileStaleStateIsAllowed(t *testing.T) {
	t.Parallel()
	const voter, edge = 0, 1
	s := settings(t)
	s.Voters, s.Edges = 1, 1
	r, err := NewRun(s)
	must := func(what string, err error) {
		t.Helper()
		if err != nil {
			t.Fatalf("%s: %v", what, err)
		}
	}
	must("prepare the cluster", err)
	defer func() { must("stop the cluster", r.Close()) }()
	ctx, c := t.Context(), r.Cluster
	must("form the cluster", r.Form(ctx))
	must("set the allowance", c.put(ctx, "clusters", "Cluster", "default", object{"onStale": object{"serve": "1h"}}))
	kept, early, late := r.agents.tokens[0], r.agents.tokens[1], r.agents.tokens[2]
	awaitCall := func(with token, want string) {
		t.Helper()
		must("call with "+with.id, c.await(ctx, "the outcome "+want, func(context.Context) error {
			if got := r.agents.callOnce(edge, with); got != want {
				return fmt.Errorf("got %q", got)
			}
			return nil
		}))
	}
	awaitFile := func(pattern, text string) {
		t.Helper()
		must("read "+pattern, c.await(ctx, text, func(context.Context) error {
			r.agents.callOnce(edge, kept)
			paths, _ := filepath.Glob(filepath.Join(c.Nodes[edge].Dir, pattern))
			for _, path := range paths {
				if content, _ := os.ReadFile(path); bytes.Contains(content, []byte(text)) {
					return nil
				}
			}
			return errors.New("no file contains it")
		}))
	}
	revoke := func(with token) (answer struct {
		Missing      []string
		StopsServing time.Time
		Stopped      bool
	},
	) {
		t.Helper()
		got, err := c.askUntilAnswered(ctx, voter, http.MethodPost, "/v1/revocations", nil, fmt.Appendf(nil, `{"kind":"token","id":%q}`, with.id))
		must("revoke "+with.id, err)
		must("revoke "+with.id, got.decode(&answer))
		return answer
	}
	block := func(blocked bool) {
		must("change the network", errors.Join(c.Network.Block(edge, []int{voter}, blocked), c.Network.Block(voter, []int{edge}, blocked)))
	}

	awaitFile("freshness.json", `"proof"`)
	revoke(early)
	awaitCall(early, "refused")
	block(true)
	// Wait until the edge has been cut off for longer than --max-staleness. Its audit records then say that its state is stale.
	awaitFile("audit/*.jsonl", `"stale":true`)
	must("the edge is cut off", c.ready(ctx, edge))
	if got := revoke(late); len(got.Missing) != 1 || got.Stopped || time.Until(got.StopsServing) < 45*time.Minute {
		t.Errorf("revocation = %+v, want the edge missing, and serving for most of an hour", got)
	}

	must("kill the edge", c.Nodes[edge].kill())
	must("start the edge", c.Nodes[edge].start())
	must("the edge has restarted", c.await(ctx, "it to be ready", func(ctx context.Context) error { return c.ready(ctx, edge) }))
	awaitCall(kept, "done")
	awaitCall(late, "done")
	if got := r.agents.callOnce(edge, early); got == "done" {
		t.Error("after its restart, the edge serves a token that it had already refused")
	}
	// The partitioned edge must answer a token request with temporarily_unavailable. The request is retried, because each attempt times out
	// after 5 s, and the edge may wait 15 s for a leader to be elected.
	must("ask for a token", c.await(ctx, "an OAuth error", func(ctx context.Context) error {
		got, err := c.Ask(ctx, edge, http.MethodPost, "/oauth/token", nil, []byte("grant_type=refresh_token"))
		if err == nil && (got.Status != http.StatusServiceUnavailable || !bytes.Contains(got.Body, []byte(`"error":"temporarily_unavailable"`))) {
			err = fmt.Errorf("got %d %s", got.Status, got.Body)
		}
		return err
	}))

	block(false)
	awaitCall(late, "refused")
	awaitCall(kept, "done")
	for _, line := range c.Findings.Lines() {
		t.Error(line)
	}
}
