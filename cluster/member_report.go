package cluster

import (
	"sync"
	"time"

	"github.com/sallyport-gateway/sallyport/cluster/storage"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// reporter describes this node's condition, for the leader and for readiness checks.
type reporter struct {
	*replica
	runner    *raftRunner
	diagnosis *diagnosis
	load      func() (calls int, draining bool)

	allowance func(raftfsm.View) time.Duration // how long the node stays ready without a leader; see Config.ReadyAllowance

	process string        // a random id that changes each time the node starts
	started time.Duration // when the process started, as time since the machine booted
}

// report returns this node's current status for the leader.
func (rep *reporter) report() Report {
	age, ok := rep.fresh.Staleness()
	if !ok {
		age = -1
	}
	problems := rep.Problems()
	return Report{
		Self: *rep.self.Load(), Process: rep.process, Applied: min(rep.state.Applied(), rep.currentRaft().CommitIndex()),
		Last:    rep.currentRaft().LastIndex(),
		Age:     age,
		Expires: rep.identity.Expires().Unix(), Time: time.Now().UnixMilli(), Began: rep.runner.startIndex, Full: rep.disk.Low(),
		Serves: len(problems) == 0, Problems: problems, SlowDisk: rep.runner.store.IsSlow(),
		MaxStaleness: rep.fresh.Bound(), Uptime: rep.bootTime() - rep.started, Rollback: rep.dataDir.Rollback(),
		Point: rep.state.Read().Period().Last,
	}
}

// Report is the status that a node sends to the leader every few seconds, with the request that checks whether its state is fresh.
type Report struct {
	Self    Self          `cbor:"1,keyasint"`
	Process string        `cbor:"2,keyasint"` // a random id that changes each time the node starts
	Applied uint64        `cbor:"3,keyasint"`
	Last    uint64        `cbor:"4,keyasint"`           // the last index in the node's log
	Age     time.Duration `cbor:"5,keyasint"`           // time since the leader last confirmed the node's state; negative if never
	Expires int64         `cbor:"6,keyasint"`           // expiry of the node's certificate, Unix seconds
	Time    int64         `cbor:"7,keyasint"`           // the node's clock, Unix milliseconds
	Full    bool          `cbor:"8,keyasint,omitempty"` // the node's disk is nearly full
	Began   uint64        `cbor:"9,keyasint"`           // the last index in the node's log when its process started
	// Serves is true if the node serves calls; otherwise Problems lists the reasons.
	Serves   bool     `cbor:"10,keyasint,omitempty"`
	Problems []string `cbor:"11,keyasint,omitempty"`
	// SlowDisk is true if the node's latest write to its Raft log was slow.
	SlowDisk bool `cbor:"15,keyasint,omitempty"`
	// Uptime is the age of the process.
	Uptime time.Duration `cbor:"20,keyasint,omitempty"`
	// Rollback is set if the operator has marked the node's data directory as restored from a disk snapshot, until the leader has handled
	// that.
	Rollback *storage.Rollback `cbor:"21,keyasint,omitempty"`
	// MaxStaleness is the node's --max-staleness.
	MaxStaleness time.Duration `cbor:"86,keyasint,omitempty"`
	// Point is the latest point of the node's history.
	Point raftfsm.Point `cbor:"22,keyasint,omitzero"`
}

// serving returns the value for Member.Serving.
func (r Report) serving() string {
	switch {
	case r.Serves:
		return "yes"
	case len(r.Problems) > 0:
		return "no"
	default:
		return unknown
	}
}

// receivedReport is a node's status report together with the time at which it arrived, read from the boot clock.
type receivedReport struct {
	Report
	at    time.Duration
	ahead time.Duration // how far the sender's clock is ahead of this node's
	// lag is how many committed entries the sender had not applied when the report arrived. Comparing with a later commit index would make
	// every node of a busy cluster seem to lag.
	lag uint64
}

// reportLog holds the latest status report of each node. The reports are discarded each time this node becomes the leader.
type reportLog struct {
	boot func() time.Duration

	mu    sync.Mutex // protects the following
	nodes map[string]receivedReport
	// processes identifies the process that runs as each node. reset keeps it, so that a copied data directory is still detected after an
	// election.
	processes map[string]process
}

func newReportLog(boot func() time.Duration) *reportLog {
	return &reportLog{boot: boot, nodes: map[string]receivedReport{}, processes: map[string]process{}}
}

func (r *reportLog) reset() {
	r.mu.Lock()
	defer r.mu.Unlock()
	clear(r.nodes)
}

// add stores a node's status report, unless the sender runs on a copy of that node's data directory; see process.verifyReport. commit is
// this node's commit index.
func (r *reportLog) add(id string, in Report, commit uint64, liveFor time.Duration) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	verified, err := r.processes[id].verifyReport(id, in, r.boot(), liveFor)
	if err != nil {
		return err
	}
	r.processes[id] = verified
	r.nodes[id] = receivedReport{in, r.boot(), time.Until(time.UnixMilli(in.Time)).Round(time.Millisecond), commit - min(commit, in.Applied)}
	return nil
}

func (r *reportLog) latest(id string) (receivedReport, bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	got, ok := r.nodes[id]
	return got, ok
}

// age returns how long ago a node last reported.
func (r *reportLog) age(id string) (time.Duration, bool) {
	got, ok := r.latest(id)
	return r.boot() - got.at, ok
}
