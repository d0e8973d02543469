//go:build faults

package faults

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"slices"
	"sync"
	"time"
)

const (
	// payTime is how long the upstream's tool "pay" takes. It is long enough for most faults and revocations to hit a call
	// before its response has begun.
	payTime = 1500 * time.Millisecond
	// mayHaveRun is the warning in an error message. According to docs/review/promises.md, a call that fails without it is safe to repeat.
	mayHaveRun = "the call may have run"
)

// reply holds the fields of a JSON-RPC response that the test reads.
type reply struct {
	Result json.RawMessage
	Error  struct {
		Code    int
		Message string
	}
}

// parseReply parses a JSON-RPC response from a JSON body, or from the last event of a stream. It returns the zero value if there is none.
func parseReply(body []byte) (r reply) {
	_ = json.Unmarshal(bytes.TrimPrefix([]byte(lastLine(body)), []byte("data: ")), &r)
	return r
}

// invitesRepeat reports whether one of the official SDKs or mcp-remote sends a request again by itself after this response.
func invitesRepeat(status int, body []byte) bool {
	const headerMismatch = -32020
	return slices.Contains([]int{307, 308, 401, 403, 404, 421}, status) || parseReply(body).Error.Code == headerMismatch ||
		(status >= 300 && bytes.Contains(body, []byte("Unauthorized")))
}

// pay keeps calling the slow tool "pay" at every node until ctx is done.
func (a *agents) pay(ctx context.Context) {
	var busy sync.WaitGroup
	for node := range a.cluster.Nodes {
		r := rand.New(rand.NewPCG(a.seed, uint64(3000+node)))
		busy.Go(func() {
			for ; ctx.Err() == nil; wait(ctx, rand64(r, callPause)) {
				a.payAsSDK(ctx, node, r)
			}
		})
	}
	busy.Wait()
}

// payAsSDK makes one call, and repeats it once with a valid token if an SDK would retry after that response.
func (a *agents) payAsSDK(ctx context.Context, node int, r *rand.Rand) {
	first := ""
	for _, isRepeat := range []bool{false, true} {
		t, ok := a.pick(r, isRepeat)
		if !ok {
			return
		}
		id, body, header := a.begin(Call{Token: t.id, Node: node, RepeatOf: first}, "pay")
		resp, err := a.cluster.do(ctx, node, http.MethodPost, "/mcp/"+upstreamName, t.text, header, body)
		if err != nil {
			return
		}
		text, err := io.ReadAll(io.LimitReader(resp.Body, maxAnswer))
		_ = resp.Body.Close()
		if err != nil {
			return
		}
		a.oracle.Answered(id, resp.StatusCode, text)
		if !invitesRepeat(resp.StatusCode, text) {
			return
		}
		first = id
	}
}

// Answered records whether the response to a failed call warned that the call may have run. Without that warning, the
// call must not have reached the upstream.
func (o *Oracle) Answered(id string, status int, body []byte) {
	o.mu.Lock()
	defer o.mu.Unlock()
	switch {
	case bytes.Contains(body, []byte(mayHaveRun)):
		o.warned++
	case status != http.StatusOK || parseReply(body).Error.Code != 0:
		o.safeToRepeat[id] = fmt.Sprintf("%d %.300s", status, lastLine(body))
	}
}

// RunViolations lists the calls that the upstream ran more than once, counting a client's retry as the same call. It also lists the calls
// that ran although their error implied that they were safe to repeat.
func (o *Oracle) RunViolations() (wrong []string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	totals := map[string]int{}
	for id, runs := range o.runs {
		totals[cmp.Or(o.calls[id].RepeatOf, id)] += runs
		if response, ok := o.safeToRepeat[id]; ok {
			wrong = append(wrong, fmt.Sprintf("%s ran at %.3fs, but node %d answered %s", id, o.arrivals[id].Seconds(), o.calls[id].Node, response))
		}
	}
	for id, runs := range totals {
		if runs > 1 {
			wrong = append(wrong, fmt.Sprintf("%s ran %d times, first at %.3fs", id, runs, o.arrivals[id].Seconds()))
		}
	}
	slices.Sort(wrong)
	return wrong
}

// describeFailures reports how many failed calls RunViolations has checked.
func (o *Oracle) describeFailures() string {
	o.mu.Lock()
	defer o.mu.Unlock()
	return fmt.Sprintf("%d failed calls may have run, %d were safe to repeat", o.warned, len(o.safeToRepeat))
}
