package directory

import (
	"encoding/json"
	"errors"
	"log/slog"
	"maps"
	"os"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/cluster/storage"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/format"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func caPEM(t testing.TB) string {
	t.Helper()
	ca, err := crypto.NewAuthority("c1", time.Now())
	if err != nil {
		t.Fatal(err)
	}
	return string(ca.CertPEM())
}

// FuzzDirectoryFile fuzzes the parsing of peers.json, which may be corrupt on disk.
func FuzzDirectoryFile(f *testing.F) {
	ca := caPEM(f)
	whole, err := json.Marshal(Contents{Cluster: "c1", CA: ca, Nodes: map[string]Entry{
		"v1": {ClusterAddr: "10.0.0.1:7443", Role: "voter", KeyHash: make([]byte, 32), Index: 3},
		"e1": {ClusterAddr: "x", Role: "edge", Removed: true},
	}})
	if err != nil {
		f.Fatal(err)
	}
	f.Add(whole)
	for _, text := range []string{
		"", "null", "{}", "[]", `{"cluster":"c1","ca":"","nodes":null}`, `{"nodes":{"v1":null}}`, strings.Repeat(`{"nodes":`, 1000),
	} {
		f.Add([]byte(text))
	}
	dir := &storage.DataDir{Path: f.TempDir(), Node: "v1"}
	f.Fuzz(func(t *testing.T, data []byte) {
		if err := os.WriteFile(dir.File(FileName), data, 0o600); err != nil {
			t.Fatal(err)
		}
		d, err := Open(dir, slog.New(slog.DiscardHandler))
		if err != nil {
			if !strings.Contains(err.Error(), FileName) || (!strings.Contains(err.Error(), storage.RepairAdvice) &&
				!errors.Is(err, format.ErrVersion)) {
				t.Fatalf("the error does not name the file and the remedy: %v", err)
			}
			return
		}
		d.IsAlone()
		for id := range d.nodes {
			_, _ = d.Resolve(id)
		}
		for _, v := range d.OtherVoters() {
			if d.nodes[v].Role != raftfsm.RoleVoter || d.nodes[v].Removed || v == "v1" {
				t.Fatalf("%s is listed as another voter, but its record is %+v", v, d.nodes[v])
			}
		}
		if err := d.Save(); err != nil {
			t.Fatal(err)
		}
		again, err := Open(dir, d.log)
		if err != nil {
			t.Fatalf("the saved directory cannot be loaded: %v", err)
		}
		if !reflect.DeepEqual(again.nodes, d.nodes) || again.cluster != d.cluster {
			t.Fatalf("the directory differs after saving and loading:\n%+v\n%+v", d.nodes, again.nodes)
		}
	})
}

// FuzzLearn checks that the entries a peer sends cannot change a known voter's role or key, remove it, or give it an invalid address.
func FuzzLearn(f *testing.F) {
	f.Add("10.0.0.1:1", "edge", []byte("other"), uint64(9), false)
	f.Add("10.0.0.1:1", "voter", []byte("other"), uint64(9), true)
	f.Add("no port", "voter", []byte("k"), uint64(9), false)
	f.Fuzz(func(t *testing.T, address, role string, key []byte, index uint64, removed bool) {
		d := &Directory{nodes: map[string]Entry{"a": {ClusterAddr: "10.0.0.9:9", Role: raftfsm.RoleVoter, KeyHash: []byte("k"), Index: 1}}}
		d.Learn(map[string]Entry{"a": {ClusterAddr: address, Role: raftfsm.NodeRole(role), KeyHash: key, Index: index, Removed: removed}})
		if got := d.nodes["a"]; got.Role != raftfsm.RoleVoter || string(got.KeyHash) != "k" || got.Removed ||
			ValidateAddress(got.ClusterAddr) != nil {
			t.Fatalf("the entry became %+v, want the same voter with a valid address", got)
		}
	})
}

// FuzzLastKnownFile fuzzes the file in which a node remembers its region and the voters' addresses. Any content must either be ignored, or
// read back the same after it is saved again.
func FuzzLastKnownFile(f *testing.F) {
	for _, text := range []string{
		`{"format":1,"region":"eu","voters":{"v2":"10.0.0.2:7443"}}`, `{"format":2,"region":"eu"}`, `{"format":1,"voters":{"v2":"x"}}`,
		"", "null",
	} {
		f.Add([]byte(text))
	}
	dir := &storage.DataDir{Path: f.TempDir()}
	f.Fuzz(func(t *testing.T, data []byte) {
		if err := os.WriteFile(dir.File(lastKnownFile), data, 0o600); err != nil {
			t.Fatal(err)
		}
		known, err := ReadLastKnown(dir)
		if err != nil && !reflect.DeepEqual(known, LastKnown{}) {
			t.Fatalf("got %+v with the error %v, want nothing", known, err)
		}
		if err := known.Save(dir); err != nil {
			t.Fatal(err)
		}
		if again, err := ReadLastKnown(dir); err != nil || again.Region != known.Region || !maps.Equal(again.Voters, known.Voters) {
			t.Fatalf("read %+v (error %v), want %+v", again, err, known)
		}
	})
}

func TestNodeRemovalMessageOfEarlierReleasesIsRecognized(t *testing.T) {
	const released = "node n1 was removed from the cluster: join it again with an empty data directory and another id"
	if got := RemovedMessage("n1"); got != released {
		t.Errorf("RemovedMessage = %q, want %q", got, released)
	}
	for id, want := range map[string]bool{"n1": true, "n": false, "1": false, "n10": false} {
		if got := IsRemovedMessage(released, id); got != want {
			t.Errorf("IsRemovedMessage(%q, %q) = %t, want %t", released, id, got, want)
		}
	}
}
