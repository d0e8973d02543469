package storage

import (
	"encoding/binary"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
)

// voter is the Raft node "self", on a real log, in a cluster with the candidates "behind" and "ahead". It never starts an election.
type voter struct {
	t       *testing.T
	path    string
	log     *Log
	raft    *raft.Raft
	network *raft.InmemTransport // of the candidates
}

func startVoter(t *testing.T, path string) *voter {
	t.Helper()
	_, err := os.Stat(path)
	isNew := err != nil
	v := &voter{t: t, path: path}
	v.log, err = OpenLog(path, nil)
	v.check(err)
	conf := raft.DefaultConfig()
	conf.LocalID = "self"
	conf.Logger = hclog.NewNullLogger()
	conf.HeartbeatTimeout, conf.ElectionTimeout = time.Hour, time.Hour
	_, own := raft.NewInmemTransport("self")
	_, v.network = raft.NewInmemTransportWithTimeout("candidates", time.Minute)
	v.network.Connect("self", own)
	snapshots := raft.NewInmemSnapshotStore()
	if isNew {
		members := []raft.Server{{ID: "self", Address: "self"}, {ID: "behind", Address: "behind"}, {ID: "ahead", Address: "ahead"}}
		v.check(raft.BootstrapCluster(conf, v.log, v.log, snapshots, own, raft.Configuration{Servers: members}))
	}
	v.raft, err = raft.NewRaft(conf, &raft.MockFSM{}, v.log, v.log, snapshots, own)
	v.check(err)
	t.Cleanup(v.stop)
	return v
}

func (v *voter) check(err error) {
	v.t.Helper()
	if err != nil {
		v.t.Fatal(err)
	}
}

func (v *voter) stop() {
	v.check(v.raft.Shutdown().Error())
	v.check(v.log.Close())
}

// grants asks for the vote. The voter's own log ends at index 1 of term 1.
func (v *voter) grants(candidate string, term, lastIndex uint64) bool {
	v.t.Helper()
	header := raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(candidate), Addr: []byte(candidate)}
	var response raft.RequestVoteResponse
	request := &raft.RequestVoteRequest{RPCHeader: header, Term: term, LastLogTerm: 1, LastLogIndex: lastIndex}
	v.check(v.network.RequestVote("self", "self", request, &response))
	return response.Granted
}

// loseLastWrite leaves the file as after a crash just before its last transaction. bbolt keeps the roots of its last two transactions, in
// the first two pages.
func (v *voter) loseLastWrite() {
	const metaStart, txIDStart, metaEnd = 16, 64, 80
	file, err := os.ReadFile(v.path)
	v.check(err)
	older, newer := file, file[os.Getpagesize():]
	if binary.NativeEndian.Uint64(older[txIDStart:]) > binary.NativeEndian.Uint64(newer[txIDStart:]) {
		older, newer = newer, older
	}
	copy(newer[metaStart:metaEnd], older[metaStart:metaEnd])
	v.check(os.WriteFile(v.path, file, 0o600))
}

func TestCrashDuringAVoteDoesNotGiveItToThePreviousCandidate(t *testing.T) {
	v := startVoter(t, filepath.Join(t.TempDir(), "raft.db"))
	if !v.grants("behind", 2, 1) || !v.grants("ahead", 3, 1) {
		t.Fatal("a candidate with a complete log got no vote")
	}
	v.stop()
	v.loseLastWrite()

	v = startVoter(t, v.path)
	if v.grants("behind", 3, 0) {
		t.Error("the previous candidate got the vote of the new term, although its log lacks an entry")
	}
	if v.grants("ahead", 2, 1) {
		t.Error("the new candidate got a second vote of the previous term")
	}
	if !v.grants("ahead", 3, 1) {
		t.Error("the new candidate got no vote when it asked again")
	}
}

func TestVoteSurvivesARestartUnderTheKeysOfTheRaftLibrary(t *testing.T) {
	v := startVoter(t, filepath.Join(t.TempDir(), "raft.db"))
	if !v.grants("ahead", 2, 1) {
		t.Fatal("a candidate with a complete log got no vote")
	}
	v.stop()

	v = startVoter(t, v.path)
	if v.grants("behind", 2, 1) {
		t.Error("a second candidate got the vote of the same term")
	}
	term, err := v.log.GetUint64([]byte("LastVoteTerm"))
	v.check(err)
	candidate, err := v.log.Get([]byte("LastVoteCand"))
	v.check(err)
	if term != 2 || string(candidate) != "ahead" {
		t.Errorf("the stored vote is for %q in term %d, want \"ahead\" in term 2", candidate, term)
	}
}
