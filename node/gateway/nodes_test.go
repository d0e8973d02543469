package gateway

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/cluster/keyrings"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/mcp"
	"github.com/sallyport-gateway/sallyport/internal/retry"
	"github.com/sallyport-gateway/sallyport/node/gateway/ledger"
	"github.com/sallyport-gateway/sallyport/node/identity/access"
	"github.com/sallyport-gateway/sallyport/raftfsm"
	"github.com/sallyport-gateway/sallyport/transport"
)

// replicationDelay is how long a node's replica may lag behind the leader.
const replicationDelay = 200 * time.Millisecond

// nodes is a cluster of gateways, each with its own replica. The embedded rig is their leader, and serves no calls. The upstream "u" is a
// database.
type nodes struct {
	*rig
	db  *database
	all []*node
}

// node is one gateway of a cluster. Its rig has its replica and its present process.
type node struct {
	*rig
	cluster    *nodes
	id, region string
	isEdge     bool
	// isDown is set while the node has no process, and isCutOff while it reaches only clients and upstreams.
	isDown, isCutOff atomic.Bool
	// isSilent makes requests to the node fail after they may have been sent.
	isSilent atomic.Bool
	process  atomic.Pointer[process]
}

// process is one run of a node.
type process struct {
	*node
	gateway *Gateway
	monitor *access.Monitor
	stop    context.CancelFunc
	isDead  atomic.Bool
}

// withNodes runs a test on a cluster that has a node for each of the descriptions, such as "voter eu" or "edge us".
func withNodes(t *testing.T, descriptions []string, test func(*testing.T, *nodes)) {
	t.Helper()
	withRig(t, func(t *testing.T, leader *rig) {
		c := &nodes{rig: leader, db: newDatabase()}
		leader.upstream("u", c.db.server)
		for i, description := range descriptions {
			role, region, _ := strings.Cut(description, " ")
			c.add(fmt.Sprint("n", i), raftfsm.NodeRole(role), region)
		}
		test(t, c)
	})
}

func (c *nodes) add(id string, role raftfsm.NodeRole, region string) {
	c.admit(id, role, region)
	state, err := raftfsm.New()
	if err != nil {
		c.t.Fatal(err)
	}
	n := &node{rig: &rig{t: c.t, state: state}, cluster: c, id: id, region: region, isEdge: role == raftfsm.RoleEdge}
	n.servers.Store("u", c.db.server)
	n.config = testConfig(c.t, n.rig)
	c.all = append(c.all, n)
	n.start()
	go func() {
		for range retry.Ticks(c.t.Context(), replicationDelay) {
			_ = n.catchUp(c.t.Context())
		}
	}()
	c.t.Cleanup(n.kill)
}

// agent creates an agent, and returns its client once all nodes know of it. Its token does not expire.
func (c *nodes) agent(upstream string) caller {
	c.apply(&raftfsm.PutAgent{Agent: raftfsm.Agent{Name: "A", Roles: []string{"r"}, RefusalsAsResults: true}})
	return c.token("A", upstream)
}

func (c *nodes) token(agent, upstream string) caller {
	token, hash, err := crypto.NewToken(crypto.GatewayToken)
	if err != nil {
		c.t.Fatal(err)
	}
	id := fmt.Sprint("token", c.state.Applied())
	c.apply(&raftfsm.PutGatewayToken{Token: raftfsm.GatewayToken{ID: id, Agent: agent, Hash: hash}})
	settle()
	return caller{rig: c.all[0].rig, token: token.ExposeString(), tokenID: id, upstream: upstream, capabilities: `{"elicitation":{}}`}
}

// settle waits until the nodes have written their drafts, and all replicas have them.
func settle() {
	time.Sleep(3 * time.Second)
	synctest.Wait()
}

// through returns the same client, connected to another node.
func (c caller) through(n *node) caller {
	c.rig = n.rig
	return c
}

func (n *node) catchUp(context.Context) error {
	if n.isCutOff.Load() {
		return cluster.ErrNoLeader
	}
	n.applying.Lock()
	defer n.applying.Unlock()
	n.cluster.applying.Lock()
	defer n.cluster.applying.Unlock()
	for _, command := range n.cluster.log[n.state.Applied():] {
		apply(n.t, n.state, command)
	}
	return nil
}

func (n *node) start() {
	_ = n.catchUp(n.t.Context())
	ctx, stop := context.WithCancel(n.t.Context())
	p := &process{node: n, monitor: access.NewMonitor(n.rig, n.rig), stop: stop}
	cfg := n.config
	cfg.Node, cfg.Monitor, cfg.Peers, cfg.Transport, cfg.CatchUp = n.id, p.monitor, p, p, n.catchUp
	cfg.Keyring = n.cluster.config.Keyring
	cfg.Ledger = ledger.New(ledger.Config{Node: n.id, Read: n.Read, Keys: p, Ask: p.askLeader})
	p.gateway = New(cfg)
	n.rig.gateway = p.gateway
	n.process.Store(p)
	n.isDown.Store(false)
	go p.monitor.Run(ctx, n.rig)
	go p.gateway.Run(ctx)
}

// shutDown stops the node in order.
func (n *node) shutDown() {
	if n.isDown.Swap(true) {
		return
	}
	p := n.process.Load()
	if !p.isDead.Load() {
		p.gateway.HandOverSessions(n.t.Context())
	}
	p.monitor.Drain()
	p.stop()
	p.gateway.Close()
	p.monitor.Stop()
	p.isDead.Store(true)
}

// kill stops the node without another message to anyone.
func (n *node) kill() {
	n.process.Load().isDead.Store(true)
	n.shutDown()
}

func (p *process) askLeader(ctx context.Context, request ledger.Request) (ledger.Reply, error) {
	if p.isDead.Load() || p.isCutOff.Load() {
		return ledger.Reply{}, cluster.ErrNoLeader
	}
	return p.cluster.writeLedger(ctx, p.id, request)
}

// Keyring implements ledger.Keyrings. An edge has only the keyring of its region.
func (p *process) Keyring(name string) (*crypto.Keyring, error) {
	if p.isEdge && name != raftfsm.KeyringData(p.region) {
		return nil, keyrings.ErrNotHeld
	}
	return p.cluster.dataKeys, nil
}

func (p *process) Do(ctx context.Context, u *raftfsm.Upstream, call *transport.Call) (*http.Response, error) {
	if p.isDead.Load() {
		return nil, errors.New("the process is dead")
	}
	return p.rig.Do(ctx, u, call)
}

func (*process) IsAlive(string) bool { return true }

func (p *process) RoundTrip(id string, request *http.Request) (*http.Response, error) {
	for _, n := range p.cluster.all {
		if n.id == id && n.isSilent.Load() {
			return nil, errors.New("timeout: no recent network activity")
		}
		if n.id != id || n.isDown.Load() || n.isCutOff.Load() || p.isCutOff.Load() {
			continue
		}
		request.SetPathValue("upstream", strings.Trim(strings.TrimPrefix(request.URL.Path, "/mcp"), "/"))
		if request.Body == nil {
			request.Body = http.NoBody
		}
		serve := func(w http.ResponseWriter, r *http.Request) { n.process.Load().gateway.ServeForwarded(w, r, "") }
		return roundTrip(http.HandlerFunc(serve), request), nil
	}
	return nil, &transport.PeerDialError{Peer: id, Cause: errors.New("timeout")}
}

// database is an upstream with state. Its tool "use" selects a project for the session, and its tool "which" and every resource return
// that project.
type database struct {
	*server
	mu       sync.Mutex // protects projects
	projects map[string]string
}

const defaultProject = "production"

func newDatabase() *database {
	db := &database{server: &server{}, projects: map[string]string{}}
	db.intercept = func(w http.ResponseWriter, r *http.Request, m serverMessage) bool {
		var params struct {
			Name      string
			Arguments struct{ Project string }
		}
		_ = json.Unmarshal(m.Params, &params)
		session := r.Header.Get(mcp.HeaderSession)
		if m.Method == "initialize" {
			w.Header().Set("Set-Cookie", "replica=b")
		} else if session != "" && r.Header.Get("Cookie") != "replica=b" {
			http.NotFound(w, r)
			return true
		}
		if !db.knows(session) || (params.Name != "use" && params.Name != "which" && m.Method != "resources/read") {
			return false
		}
		db.mu.Lock()
		defer db.mu.Unlock()
		if params.Name == "use" {
			db.projects[session] = params.Arguments.Project
		}
		project, isSelected := db.projects[session]
		if !isSelected {
			project = defaultProject
		}
		db.reply(w, m, fmt.Sprintf(`"contents":[],"content":[{"type":"text","text":"project %s."}]`, project))
		return true
	}
	return db
}

// lossReport is a part of the message that reports a lost session.
const lossReport = "u has lost this session"

func (c caller) use(project string) *received {
	return c.call("use", `"arguments":{"project":"`+project+`"}`)
}

// whole waits for the end of the response, and returns it.
func (a *received) whole() string {
	time.Sleep(time.Millisecond) // so that the client's next request begins after this response
	for !a.ended.Load() {
		time.Sleep(10 * time.Millisecond)
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.text.String()
}

// is waits for the end of the response, and checks that it contains a text.
func (a *received) is(want string) {
	a.t.Helper()
	if got := a.whole(); !strings.Contains(got, want) {
		a.t.Fatalf("received %q, want %q", got, want)
	}
}
