//go:build faults

package faults

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/anishathalye/porcupine"
)

// Settings configures one run of a cluster under injected faults.
type Settings struct {
	Dir           string // The directory must exist and be empty.
	Program       string
	Seed          uint64
	Length        time.Duration
	Voters, Edges int
	Kinds         []Kind // If Kinds is empty, the run injects every fault that the machine supports.
	Say           func(format string, args ...any)
}

// maxStaleness is the default of --max-staleness, with which the tested nodes run.
const maxStaleness = 10 * time.Second

// Run holds a test cluster, the clients that use it while faults are injected, and the results that they record.
type Run struct {
	Settings
	*Cluster
	clock    clock
	history  *History
	oracle   *Oracle
	upstream *upstream
	load     *load
	agents   *agents
	nemesis  *nemesis

	planned  int
	compared bool
	formed   time.Duration // formed is how long it took to start the cluster.
	healed   time.Duration // healed is how long the cluster took to recover after the last fault.
	checked  porcupine.CheckResult
	keys     int
	uses     int
}

// NewRun prepares the cluster and its clients, and starts the upstream. It does not start the nodes.
func NewRun(s Settings) (*Run, error) {
	c, err := NewCluster(s.Dir, s.Program, s.Voters, s.Edges)
	if err != nil {
		return nil, err
	}
	r := &Run{Settings: s, Cluster: c, clock: clock{time.Now()}, history: new(History), oracle: NewOracle()}
	r.upstream, err = startUpstream(c.Network.Host(), r.oracle, r.clock, c.Findings)
	if err != nil {
		return nil, errors.Join(err, c.Close())
	}
	r.load = newLoad(c, r.history, r.clock, s.Seed)
	r.agents = newAgents(c, r.oracle, r.clock, s.Seed)
	r.nemesis = newNemesis(c, r.clock, s.Say)
	return r, nil
}

// Form starts the cluster, and creates the resources that the agents need.
func (r *Run) Form(ctx context.Context) error {
	if err := r.Cluster.Form(ctx); err != nil {
		return err
	}
	if err := r.agents.prepare(ctx, r.upstream); err != nil {
		return err
	}
	r.formed = r.clock.now()
	return nil
}

// Do injects faults for the length of the run while clients work, and then waits until the cluster has recovered.
func (r *Run) Do(ctx context.Context) error {
	shape := shape{voters: r.Voters, edges: r.Edges}
	for _, k := range slices.Concat([]Kind{Kill, Pause}, tracerKinds(), r.Network.Kinds(), r.Disks.Kinds()) {
		if len(r.Kinds) == 0 || slices.Contains(r.Kinds, k) {
			shape.kinds = append(shape.kinds, k)
		}
	}
	faults := plan(r.Seed, shape, r.Length)
	r.planned = len(faults)

	working, stop := context.WithCancel(ctx)
	defer stop()
	var busy sync.WaitGroup
	r.load.progress.made(r.clock.now())
	busy.Go(func() { r.load.run(working) })
	busy.Go(func() { r.agents.run(working) })
	busy.Go(func() { r.agents.pay(working) })
	r.nemesis.run(ctx, faults)
	wait(ctx, r.Length+r.formed-r.clock.now())

	r.Say("%7.1fs all faults have ended", r.clock.now().Seconds())
	ended := r.clock.now()
	err := r.awaitRecovery(ctx)
	r.healed = r.clock.now() - ended
	// Run the load a little longer on the healed cluster, so that pending operations finish.
	wait(ctx, 2*time.Second)
	stop()
	busy.Wait()
	return err
}

// awaitRecovery waits until every node is ready and sees the whole cluster.
func (r *Run) awaitRecovery(ctx context.Context) error {
	began := time.Now()
	for i, n := range r.Nodes {
		if err := r.await(ctx, n.ID+" to be ready again", func(ctx context.Context) error { return r.ready(ctx, i) }); err != nil {
			return err
		}
		// Being ready does not prove recovery, because a node stays ready for a while without a leader. So also wait until a leader has confirmed
		// the node's state after the faults.
		isRenewed := func(ctx context.Context) error { return r.provedFreshSince(ctx, i, began) }
		if err := r.await(ctx, n.ID+" to renew its proof of freshness", isRenewed); err != nil {
			return err
		}
		if err := r.await(ctx, n.ID+" to see the whole cluster", func(ctx context.Context) error {
			return r.checkMembership(ctx, i)
		}); err != nil {
			return err
		}
	}
	return nil
}

// Verify checks everything that clients saw and, if the cluster has recovered, the final state of the nodes.
func (r *Run) Verify(ctx context.Context, recovered bool) {
	if recovered {
		if err := r.await(ctx, "all replicas to reach the same index", r.sameIndex); err != nil {
			r.Findings.Add("replicas differ", "%v", err)
		}
		r.compare(ctx)
		r.readAll(ctx)
		r.compared = true
	}
	r.checkHistory()
	r.checkCalls()
	for _, n := range r.Nodes {
		r.Findings.All("node fell over", n.findCrashes())
	}
}

func (r *Run) sameIndex(ctx context.Context) error {
	indexes := map[uint64][]string{}
	for i, n := range r.Nodes {
		s, err := r.status(ctx, i)
		if err != nil {
			return err
		}
		indexes[s.AppliedIndex] = append(indexes[s.AppliedIndex], n.ID)
	}
	if len(indexes) != 1 {
		return fmt.Errorf("applied indexes: %v", indexes)
	}
	return nil
}

// compare checks that all nodes list the same agents, policies, upstreams, tokens and revocations.
func (r *Run) compare(ctx context.Context) {
	for _, path := range []string{"/v1/agents", "/v1/policies", "/v1/upstreams", "/v1/tokens", "/v1/revocations?limit=10000"} {
		contents := r.contents(ctx, path)
		// If the nodes differ, read them again. A background write, such as a token's time of last use, may have been committed between the
		// reads, whereas a real divergence persists.
		for tries := 1; len(contents) > 1 && tries < 3; tries++ {
			wait(ctx, time.Second)
			contents = r.contents(ctx, path)
		}
		if len(contents) > 1 {
			r.Findings.Add("replicas differ", "%s is not the same on %v: see content-*.json", path, slices.Collect(maps.Values(contents)))
			for content, nodes := range contents {
				name := fmt.Sprintf("content-%s-%s.json", strings.NewReplacer("/", "_", "?", "_").Replace(path), nodes[0])
				if err := os.WriteFile(filepath.Join(r.Dir, name), []byte(content), 0o600); err != nil {
					r.Findings.Add("harness", "%v", err)
				}
			}
		}
	}
}

// contents groups the nodes by what they return for a path.
func (r *Run) contents(ctx context.Context, path string) map[string][]string {
	contents := map[string][]string{}
	for i, n := range r.Nodes {
		content, err := r.content(ctx, i, path)
		if err != nil {
			r.Findings.Add("replicas differ", "%s of %s cannot be read: %v", path, n.ID, err)
			continue
		}
		contents[content] = append(contents[content], n.ID)
	}
	return contents
}

// content fetches a list from a node's admin API, and returns its items as sorted JSON, so that the lists of two nodes can be compared.
func (r *Run) content(ctx context.Context, node int, path string) (string, error) {
	answer, err := r.askUntilAnswered(ctx, node, http.MethodGet, path, nil, nil)
	if err != nil {
		return "", err
	}
	var list struct{ Items []json.RawMessage }
	if err := answer.decode(&list); err != nil {
		return "", err
	}
	slices.SortFunc(list.Items, func(a, b json.RawMessage) int { return bytes.Compare(a, b) })
	text, err := json.MarshalIndent(list.Items, "", " ")
	return string(text), err
}

// readAll reads every key once more at every node, and adds the reads to the history, so that the checks notice lost writes.
func (r *Run) readAll(ctx context.Context) {
	for key := range r.history.ByKey() {
		for i, n := range r.Nodes {
			for action, query := range map[Action]url.Values{Read: r.load.linearizable, LocalRead: {}} {
				o := Op{Client: -1, Node: i, Action: action, Key: key, Call: r.clock.now(), Outcome: Done}
				o.After = o.Call // Every replica has reached the last index, so the read must see all earlier writes.
				answer, err := r.askUntilAnswered(ctx, i, http.MethodGet, "/v1/agents/"+key+"?"+query.Encode(), nil, nil)
				if err == nil && answer.Status == http.StatusOK {
					o.Value, err = registerOf(answer.Body)
				} else if err == nil && answer.Status != http.StatusNotFound {
					err = fmt.Errorf("status %d: %s", answer.Status, answer.detail())
				}
				if err != nil {
					r.Findings.Add("registers cannot be read in the end", "%s of %s: %v", key, n.ID, err)
					continue
				}
				o.Return = r.clock.now()
				r.history.Add(o)
			}
		}
	}
}

// checkTime is the timeout of the linearizability check of one key's history.
const checkTime = time.Minute

func (r *Run) checkHistory() {
	r.checked = porcupine.Ok
	for key, ops := range r.history.ByKey() {
		r.keys++
		result, info := Linearizable(ops, checkTime)
		if result != porcupine.Ok {
			path := filepath.Join(r.Dir, "history-"+key+".html")
			if err := porcupine.VisualizePath(register, info, path); err != nil {
				r.Findings.Add("harness", "draw the history of %s: %v", key, err)
			}
			r.Findings.Add("not linearizable", "register %s with %d operations (%s): %s", key, len(ops), result, path)
			if r.checked != porcupine.Illegal {
				r.checked = result
			}
		}
		r.Findings.All("reads against the rules", StaleReads(ops, maxStaleness))
		r.Findings.All("refused repetition of a write that took effect", RefusedButApplied(ops))
	}
}

func (r *Run) checkCalls() {
	r.Findings.All("calls that ran twice or without warning", r.oracle.RunViolations())
	r.Findings.All("revoked tokens accepted", r.oracle.Violations(maxStaleness))
	for i, n := range r.Nodes {
		uses, _, err := readAudit(i, n.Dir)
		if err != nil {
			r.Findings.Add("harness", "audit of %s: %v", n.ID, err)
		}
		r.uses += len(uses)
		r.Findings.All("checks that contradict the audit", r.oracle.AuditViolations(uses, maxStaleness))
	}
}

// Close stops the cluster and the test's servers.
func (r *Run) Close() error {
	return errors.Join(r.Cluster.Close(), r.upstream.close())
}
