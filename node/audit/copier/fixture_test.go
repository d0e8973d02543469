package copier

import (
	"context"
	"crypto/sha256"
	"errors"
	"net/http"
	"net/http/httptest"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sallyport-gateway/sallyport/api/auditrecord"
	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/cluster/rpc"
	"github.com/sallyport-gateway/sallyport/internal/testing/storetest"
	"github.com/sallyport-gateway/sallyport/node/audit"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// world is a cluster whose nodes share one state, and call each other's handlers directly. It must be used inside synctest.Test.
type world struct {
	*testing.T
	*storetest.Store
	nodes sync.Map // of *testNode, by id
	cuts  sync.Map // the pairs of ids between which requests get no response
}

type testNode struct {
	*Copier
	w        *world
	role     raftfsm.NodeRole
	mux      http.ServeMux
	free     atomic.Uint64 // the usable bytes on its disk
	requests atomic.Int64  // those that it has received
	stop     context.CancelFunc
}

type peerKey struct{}

func newWorld(t *testing.T) *world { return &world{T: t, Store: storetest.New(t)} }

func (w *world) must(commands ...raftfsm.Command) {
	w.Helper()
	for _, c := range commands {
		_, err := w.Apply(w.Context(), c)
		w.check(err)
	}
}

func (w *world) check(err error) {
	w.Helper()
	if err != nil {
		w.Fatal(err)
	}
}

// Members implements Cluster. Gossip never notices a failure.
func (w *world) Members() (members []cluster.Member) {
	for m := range w.Read().Nodes() {
		if !m.Removed() {
			members = append(members, cluster.Member{Record: m, Health: "alive"})
		}
	}
	return members
}

// join starts a node in the region eu. The first one must be a voter.
func (w *world) join(id string, role raftfsm.NodeRole) *testNode { return w.joinIn("eu", id, role) }

func (w *world) joinIn(region, id string, role raftfsm.NodeRole) *testNode {
	n := &testNode{w: w, role: role}
	n.free.Store(1 << 40)
	own, err := audit.Open(audit.Config{Dir: w.TempDir(), Node: id})
	w.check(err)
	copies, err := audit.OpenCopies(w.TempDir(), func() (uint64, error) { return n.free.Load(), nil })
	w.check(err)
	n.Copier = New(Config{Node: id, Own: own, Copies: copies, Cluster: w, Transport: n})
	n.Register(
		func(route rpc.Route, h http.Handler) { n.mux.Handle(route.Pattern, h) },
		func(ctx context.Context) cluster.Peer { return ctx.Value(peerKey{}).(cluster.Peer) },
	)
	w.nodes.Store(id, n)

	hash := sha256.Sum256([]byte(id))
	record := raftfsm.Node{ID: id, Role: role, Region: region, ClusterAddr: id + ":1", KeyHash: hash, WrapKey: hash[:], Level: raftfsm.Level}
	if _, isFormed := w.Read().Cluster(); isFormed {
		token := raftfsm.JoinToken{ID: id, PublicKey: hash[:], Role: role, ExpireTime: 1}
		w.must(&raftfsm.PutJoinToken{Token: token}, &raftfsm.AdmitNode{TokenID: id, Node: record})
	} else {
		w.must(&raftfsm.SetCluster{Cluster: raftfsm.Cluster{ID: "c"}, Node: record}, &raftfsm.RaiseLevel{Level: raftfsm.Level})
	}

	ctx, stop := context.WithCancel(w.Context())
	n.stop = stop
	var running sync.WaitGroup
	running.Go(func() { n.Run(ctx) })
	w.Cleanup(func() {
		running.Wait()
		w.check(own.Close())
	})
	return n
}

// pass lets the nodes work for a while.
func (w *world) pass(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}

func (w *world) cut(a, b *testNode, isCut bool) {
	w.cuts.Store([2]string{a.Node, b.Node}, isCut)
	w.cuts.Store([2]string{b.Node, a.Node}, isCut)
}

func (n *testNode) destroy() {
	n.stop()
	n.w.nodes.Delete(n.Node)
}

// RoundTrip implements Transport.
func (n *testNode) RoundTrip(r *http.Request) (*http.Response, error) {
	to, exists := n.w.nodes.Load(r.URL.Host)
	if isCut, _ := n.w.cuts.Load([2]string{n.Node, r.URL.Host}); isCut == true || !exists {
		<-r.Context().Done()
		return nil, errors.New("no response")
	}
	response, from := httptest.NewRecorder(), cluster.Peer{ID: n.Node, Role: string(n.role)}
	to.(*testNode).requests.Add(1)
	to.(*testNode).mux.ServeHTTP(response, r.WithContext(context.WithValue(r.Context(), peerKey{}, from)))
	return response.Result(), nil
}

// CloseIdleConnections implements Transport.
func (n *testNode) CloseIdleConnections() {}

// write appends records of calls, without reporting them.
func (n *testNode) write(records ...audit.Record) {
	for _, r := range records {
		r.Kind = auditrecord.KindUse
		n.w.check(n.Own.Append(n.w.Context(), r))
	}
}

// record writes the record of a call, and commits the log's head.
func (n *testNode) record(id string) {
	n.write(audit.Record{ID: id})
	head, err := n.Own.Head()
	n.w.check(err)
	n.w.must(&raftfsm.PutAuditHead{Head: raftfsm.AuditHead{Node: n.Node, Chain: head[:], Time: time.Now().UnixMilli()}})
}

// copied returns the ids of the records in this node's copy of another's log.
func (n *testNode) copied(of *testNode) (ids []string) {
	n.w.check(n.Copies.Of(of.Node).Search(n.w.Context(), audit.Filter{}, func(r audit.Record) bool {
		ids = append(ids, r.ID)
		return true
	}))
	return ids
}

// omitted returns the ids of the records that lack their content in this node's copy of another's log.
func (n *testNode) omitted(of *testNode) (ids []string) {
	n.w.check(n.Copies.Of(of.Node).Search(n.w.Context(), audit.Filter{}, func(r audit.Record) bool {
		if r.ContentOmitted {
			ids = append(ids, r.ID)
		}
		return true
	}))
	return ids
}
