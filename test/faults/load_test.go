//go:build faults

package faults

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"time"
)

// load runs clients that write and read registers (single named values) on all nodes. Each register is stored as a label of an Agent
// resource. Clients move on to new registers regularly, so that each history stays short enough for the linearizability check.
type load struct {
	cluster *Cluster
	history *History
	clock   clock
	seed    uint64
	// linearizable holds the query parameters that request a linearizable read.
	linearizable url.Values

	writes, reads, locals *Tally // These tallies count the operations by outcome.
	odd                   *Tally // odd counts the unexpected error responses, by their text.
	progress              progress
}

const (
	clientsPerNode = 2
	registers      = 5
	registerTime   = 20 * time.Second
	pauseAtMost    = 150 * time.Millisecond

	attemptTime = 4 * time.Second  // This is the timeout of one request.
	writeTime   = 20 * time.Second // This is the timeout of a write, including its retries.
)

func newLoad(c *Cluster, h *History, clk clock, seed uint64) *load {
	return &load{
		cluster: c, history: h, clock: clk, seed: seed, linearizable: url.Values{"consistency": {"linearizable"}},
		writes: NewTally(), reads: NewTally(), locals: NewTally(), odd: NewTally(), progress: progress{last: clk.now()},
	}
}

// run runs the clients until ctx is done, and then waits for the operations in flight.
func (l *load) run(ctx context.Context) {
	var busy sync.WaitGroup
	for node := range l.cluster.Nodes {
		for i := range clientsPerNode {
			number := node*clientsPerNode + i
			c := &loader{load: l, number: number, home: node, random: rand.New(rand.NewPCG(l.seed, uint64(number)+1))}
			busy.Go(func() { c.run(ctx) })
		}
	}
	busy.Wait()
}

// loader is one simulated client of the admin API, which runs one read or write at a time.
type loader struct {
	*load
	number, home int
	random       *rand.Rand
	seq          int
	found        readValue // found is the result of the client's last read.
	wrote        ack       // wrote is the client's last acknowledged write.
}

// readValue is a value that a client has read from a register, with its ETag.
type readValue struct{ key, value, etag string }

// ack is an acknowledged write.
type ack struct {
	key, value string
	index      uint64
	call       time.Duration
}

func (c *loader) run(ctx context.Context) {
	for ctx.Err() == nil {
		key := fmt.Sprintf("K%d-%d", c.random.IntN(registers), int(c.clock.now()/registerTime))
		switch n := c.random.IntN(100); {
		case n < 35:
			c.write(key)
		case n < 45:
			c.swap(key)
		case n < 70:
			c.read(key)
		default:
			c.local(key)
		}
		select {
		case <-time.After(rand64(c.random, pauseAtMost)):
		case <-ctx.Done():
		}
	}
}

func (c *loader) value() string {
	c.seq++
	return fmt.Sprintf("c%d-%d", c.number, c.seq)
}

func (c *loader) write(key string) {
	c.put(Op{Client: c.number, Node: c.home, Action: Write, Key: key, Value: c.value()}, http.Header{})
}

// swap does a compare-and-swap against the value of the client's last read. If that read was not of this key, it reads the key instead.
func (c *loader) swap(key string) {
	if c.found.key != key {
		c.read(key)
		return
	}
	condition := http.Header{"If-Match": {c.found.etag}}
	if c.found.etag == "" {
		condition = http.Header{"If-None-Match": {"*"}}
	}
	o := Op{Client: c.number, Node: c.home, Action: Swap, Key: key, Value: c.value(), Expect: c.found.value}
	c.found = readValue{}
	c.put(o, condition)
}

// put writes a value. It retries with the same request id, also at other nodes, until the outcome is known or time is up.
func (c *loader) put(o Op, header http.Header) {
	header.Set(requestIDHeader, newRequestID())
	body, err := json.Marshal(map[string]any{
		"apiVersion": "sallyport/v1", "kind": "Agent", "spec": map[string]any{},
		"metadata": map[string]any{"name": o.Key, "labels": map[string]string{"v": o.Value}},
	})
	if err != nil {
		c.cluster.Findings.Add("harness", "%v", err)
		return
	}
	o.Call, o.Outcome = c.clock.now(), Unknown
	node, sure := c.home, true // sure stays true as long as it is certain that no attempt of this write has taken effect.
	for o.Outcome == Unknown && !o.Denied && c.clock.now() < o.Call+writeTime {
		answer, err := c.ask(node, http.MethodPut, "/v1/agents/"+o.Key, header, body)
		switch {
		case err != nil || answer.Status >= 500:
			sure = false
		case answer.Status == http.StatusOK || answer.Status == http.StatusCreated:
			o.Outcome = Done
			c.wrote = ack{key: o.Key, value: o.Value, index: answer.index(), call: o.Call}
		default:
			// Status 409 is legitimate even for an unconditional write. All clients write the same few keys, so on a slow machine each of the
			// leader's retries can collide with another client's write.
			hasLostRaces := o.Action == Write && answer.Status == http.StatusConflict
			if answer.Status != http.StatusPreconditionFailed && !hasLostRaces {
				c.odd.Add(fmt.Sprintf("write refused with %d by %s: %s", answer.Status, c.cluster.Nodes[node].Role, answer.detail()))
			}
			if sure {
				o.Outcome = Refused
			}
			o.Denied = !sure
		}
		if o.Outcome == Unknown && !o.Denied {
			node = c.random.IntN(len(c.cluster.Nodes))
			time.Sleep(rand64(c.random, 300*time.Millisecond))
		}
	}
	o.Return = c.clock.now()
	c.history.Add(o)
	c.writes.Add(string(o.Outcome))
	if o.Outcome == Done {
		c.progress.made(o.Return)
	}
}

func (c *loader) read(key string) {
	o := Op{Client: c.number, Node: c.home, Action: Read, Key: key, Call: c.clock.now()}
	if h, ok := c.get(key, c.linearizable, c.reads); ok {
		o.Value = h.value
		o.Return = c.clock.now()
		o.Outcome = Done
		c.history.Add(o)
		c.found = h
	}
}

func (c *loader) local(key string) {
	o := Op{Client: c.number, Node: c.home, Action: LocalRead, Key: key, Call: c.clock.now()}
	query := url.Values{}
	if c.wrote.index > 0 && c.random.IntN(3) == 0 {
		query.Set("min_index", fmt.Sprint(c.wrote.index))
		o.After = c.wrote.call
		if c.random.IntN(2) == 0 {
			o.Key = c.wrote.key
		}
		if o.Key == c.wrote.key {
			o.Sees = c.wrote.value
		}
	}
	if h, ok := c.get(o.Key, query, c.locals); ok {
		o.Value = h.value
		o.Return = c.clock.now()
		o.Outcome = Done
		c.history.Add(o)
	}
}

// get reads the value of a key at the node to which this client is assigned, and counts the outcome.
func (c *loader) get(key string, query url.Values, tally *Tally) (readValue, bool) {
	path := "/v1/agents/" + key
	if len(query) > 0 {
		path += "?" + query.Encode()
	}
	answer, err := c.ask(c.home, http.MethodGet, path, http.Header{}, nil)
	if err != nil {
		tally.Add(reason(err))
		return readValue{}, false
	}
	switch answer.Status {
	case http.StatusOK:
		value, err := registerOf(answer.Body)
		if err != nil {
			c.cluster.Findings.Add("unreadable answer", "%s at node %d: %v", path, c.home, err)
			return readValue{}, false
		}
		tally.Add("done")
		return readValue{key: key, value: value, etag: answer.Header.Get("ETag")}, true
	case http.StatusNotFound:
		tally.Add("done")
		return readValue{key: key}, true
	case http.StatusServiceUnavailable, http.StatusGatewayTimeout:
		tally.Add("unavailable")
	default:
		tally.Add("odd")
		c.odd.Add(fmt.Sprintf("read refused with %d by %s: %s", answer.Status, c.cluster.Nodes[c.home].Role, answer.detail()))
	}
	return readValue{}, false
}

// ask sends one admin request with a timeout of its own. Stopping the clients does not cancel it, because the outcome
// of a cancelled write would be unknown.
func (c *loader) ask(node int, method, path string, header http.Header, body []byte) (*Answer, error) {
	ctx, cancel := context.WithTimeout(context.Background(), attemptTime)
	defer cancel()
	return c.cluster.Ask(ctx, node, method, path, header, body)
}

// registerOf extracts the register's value from the labels of an agent document.
func registerOf(body []byte) (string, error) {
	var agent struct {
		Metadata struct{ Labels map[string]string }
	}
	err := json.Unmarshal(body, &agent)
	return agent.Metadata.Labels["v"], err
}

const connectionLost = "connection lost"

// reason is a short name for why a node did not answer.
func reason(err error) string {
	var op *net.OpError
	switch {
	case errors.Is(err, context.DeadlineExceeded):
		return "timed out"
	// After a failed dial or a graceful HTTP/2 GOAWAY, the node has certainly not processed the request.
	case errors.As(err, &op) && op.Op == "dial", strings.Contains(err.Error(), "graceful shutdown GOAWAY"):
		return "unreachable"
	case strings.Contains(err.Error(), "timeout"):
		return "timed out"
	}
	return connectionLost
}

// progress measures the gaps between acknowledged writes.
type progress struct {
	mu      sync.Mutex // mu protects the fields below.
	last    time.Duration
	longest time.Duration
	ended   time.Duration // ended is when the longest gap between two acknowledged writes was over.
}

func (p *progress) made(at time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if at <= p.last {
		return
	}
	if at-p.last > p.longest {
		p.longest, p.ended = at-p.last, at
	}
	p.last = at
}

// stall is the longest time without an acknowledged write, and when it ended.
func (p *progress) stall() (longest, ended time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.longest, p.ended
}
