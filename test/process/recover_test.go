package process

import (
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// Two of three voters are lost permanently. `sallyport node recover` on the survivor, as the manual describes, must restore the cluster.
func TestRecoverCommandRestoresAClusterThatLostQuorum_Long(t *testing.T) {
	t.Parallel()
	s := newServer(t)
	all := startVotersAndEdge(t)
	token := all[0].addUpstream(s)
	byID := map[string]*node{}
	for _, n := range all {
		byID[n.id()] = n
	}
	a, e := byID["a"], byID["e"]
	if text := runExpectingStatus(t, 1, "node", "recover", "--data-dir", a.dir); !strings.Contains(text, "another sallyport process uses") {
		t.Errorf("recover on a running node printed %s, want a report of another sallyport process", text)
	}
	for _, id := range []string{"b", "c"} {
		byID[id].kill()
		if err := os.RemoveAll(byID[id].dir); err != nil {
			t.Fatal(err)
		}
	}
	a.kill() // The surviving voter is killed instead of stopped, because a node without a majority cannot shut down gracefully.

	var log struct {
		Node                string
		LastTerm, LastIndex uint64
		Voters, Others      []string
	}
	c := sallyport(t, "node", "recover", "--data-dir", a.dir, "-o", "json")
	out, err := c.Output()
	if err == nil {
		err = json.Unmarshal(out, &log)
	}
	members := slices.Equal(log.Voters, []string{"a", "b", "c"}) && slices.Equal(log.Others, []string{"e"})
	if err != nil || !members || log.Node != "a" || log.LastTerm == 0 || log.LastIndex == 0 {
		t.Errorf("log summary = %+v (err %v), want node a's, with members, a term and an index", log, err)
	}
	file := filepath.Join(a.dir, "raft", "recovery.json")
	for _, test := range []struct {
		status int
		says   string
		args   []string
	}{
		{1, "x is not a member", []string{"--voters", "a,x"}},
		{1, "e is not the id of a member with the role voter", []string{"--voters", "a,e"}},
		{2, "--edges needs --voters", []string{"--edges", "e"}},
		{2, "needs the index of the entry", []string{"--voters", "a", "--discard-from", "0"}},
		{2, "takes no argument", []string{"a"}},
	} {
		text := runExpectingStatus(t, test.status, append([]string{"node", "recover", "--data-dir", a.dir}, test.args...)...)
		if _, err := os.Stat(file); !strings.Contains(text, test.says) || err == nil {
			t.Errorf("%q printed %s (stat of the recovery file: %v), want %q and no file", test.args, text, err, test.says)
		}
	}
	text := runExpectingStatus(t, 0, "node", "recover", "--data-dir", a.dir, "--voters", "a")
	if strings.Contains(text, "node remove e") {
		t.Errorf("the output gives up the healthy edge: %s", text)
	}
	for _, says := range []string{"continues with only the voters a", "sallyport node remove b", "sallyport node remove c"} {
		if !strings.Contains(text, says) {
			t.Errorf("the output lacks %q: %s", says, text)
		}
	}

	a.start()
	if list := a.mustRun("node", "list"); strings.Contains(list, "joining") {
		t.Errorf("node list calls a lost voter joining:\n%s", list)
	}
	for _, id := range []string{"b", "c"} {
		if text := a.mustRun("node", "remove", id); id == "b" && strings.Contains(text, "of node c") {
			t.Errorf("the removal of b recommends the key of the lost voter c: %s", text)
		}
	}
	a.waitForMembers(2, 1)
	a.put(agent("After"))
	e.waitForAgents([]string{"A", "After"})
	for _, n := range []*node{a, e} {
		calls := n.startCalls(t, token)
		calls.waitForMoreCalls(t)
		calls.stop()
	}
	e.stop()
	e.start()
	a.startMember("b2", "voter")
	a.startMember("c2", "voter")
	a.waitForMembers(4, 3)
}

func TestDoctorCommandReportsAnEdgeNodeThatStartedWhileAllVotersWereDown_Long(t *testing.T) {
	t.Parallel()
	voter := newNode(t)
	voter.start()
	edge := voter.startMember("e", "edge")
	edge.kill()
	voter.kill()
	edge.start()
	if text := runExpectingStatus(t, 3, "doctor", "--data-dir", edge.dir); !strings.Contains(text, "FAILING  freshness") {
		t.Errorf("doctor printed %s, want the edge's failing freshness", text)
	}
}
