package cluster

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/fxamacker/cbor/v2"
	"github.com/hashicorp/raft"

	"github.com/sallyport-gateway/sallyport/cluster/directory"
	"github.com/sallyport-gateway/sallyport/cluster/storage"
	"github.com/sallyport-gateway/sallyport/internal/format"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// populatedDataDir creates a data directory that contains a snapshot and later log entries.
func populatedDataDir(t *testing.T, nodes singleNodeFixture) (path string) {
	t.Helper()
	ctx := testContext(t)
	d := openDir(t, tempDir(t))
	n := nodes.start(d)
	waitUntilLeading(ctx, t, n)
	if err := n.Form(ctx); err != nil {
		t.Fatal(err)
	}
	c, _ := n.Read().Cluster()
	if err := d.Joined(c.ID); err != nil {
		t.Fatal(err)
	}
	if err := n.currentRaft().Snapshot().Error(); err != nil {
		t.Fatal(err)
	}
	if _, err := n.Apply(ctx, &raftfsm.PutAgent{Agent: raftfsm.Agent{Name: "A"}}); err != nil {
		t.Fatal(err)
	}
	mustShutDown(t, n)
	closeDir(t, d)
	return d.Path
}

// A node whose data directory was written by a later release must refuse to run, say why, and leave all files unchanged.
func TestDataOfALaterVersionIsRefused_Long(t *testing.T) {
	nodes := newSingleNodeFixture(t)
	whole := populatedDataDir(t, nodes)
	replace := func(name, old, new string) func(*testing.T, string) {
		return func(t *testing.T, dir string) {
			t.Helper()
			change(t, filepath.Join(dir, name), func(data []byte) []byte { return bytes.Replace(data, []byte(old), []byte(new), 1) })
		}
	}
	known, err := raftfsm.Encode(&raftfsm.Barrier{Node: "n1"}, raftfsm.RequestID{})
	if err != nil {
		t.Fatal(err)
	}
	entry := func(at int, value byte) func(*testing.T, string) {
		return func(t *testing.T, dir string) {
			t.Helper()
			data := bytes.Clone(known)
			data[at] = value
			appendLog(t, dir, data)
		}
	}
	snapshot := func(t *testing.T, dir string) {
		t.Helper()
		addSnapshot(t, dir, func(data []byte) []byte { return bytes.Replace(data, []byte("state-2\n"), []byte("state-3\n"), 1) })
	}
	for name, test := range map[string]struct {
		change func(t *testing.T, dir string)
		says   string
	}{
		"data directory": {replace("node.json", `"format":2`, `"format":3`), "(format 3; this version knows 2)"},
		"data directory, its node": {
			replace("node.json", `"format":2,"node":"n1"`, `"format":3,"node":{"id":"n1"}`), "(format 3; this version knows 2)",
		},
		"own key":               {func(t *testing.T, dir string) { bumpFormat(t, filepath.Join(dir, "identity/tls.key")) }, "identity/tls.key"},
		"peers, a field":        {replace(directory.FileName, `"role"`, `"weight": 1, "role"`), directory.FileName},
		"peers, a type":         {replace(directory.FileName, `"role": "voter"`, `"role": {"name": "voter"}`), directory.FileName},
		"a pending revocation":  {laterRevocation, "rv-1.revocation"},
		"format of a log entry": {entry(0, 3), "(format 3; this version knows 2)"},
		"type of a log entry":   {entry(1, 0x7f), "its type is"},
		"snapshot":              {snapshot, "(format 3; this version knows 2)"},
		"snapshot, recovery": {func(t *testing.T, dir string) {
			snapshot(t, dir)
			if err := os.WriteFile(filepath.Join(dir, recoveryFile), []byte(`{"voters": ["n1"]}`), 0o600); err != nil {
				t.Fatal(err)
			}
		}, "(format 3; this version knows 2)"},
	} {
		t.Run(name, func(t *testing.T) {
			dir := tempDir(t)
			if err := os.CopyFS(dir, os.DirFS(whole)); err != nil {
				t.Fatal(err)
			}
			test.change(t, dir)
			before := contents(t, dir)
			d, err := storage.OpenDataDir(dir, "", "")
			if err == nil {
				err = nodes.refused(d, nil)
				closeDir(t, d)
			}
			if !errors.Is(err, format.ErrVersion) {
				t.Fatalf("err = %v, want ErrVersion", err)
			}
			says := err.Error()
			if !strings.Contains(says, "later version of sallyport") || !strings.Contains(says, test.says) {
				t.Errorf("err = %s, want it to contain %q", says, test.says)
			}
			if strings.Contains(says, "corrupt") || strings.Contains(says, storage.RepairAdvice) {
				t.Errorf("the error reports corruption, want a report of a later version: %s", says)
			}
			if after := contents(t, dir); !maps.Equal(after, before) {
				t.Errorf("the data directory was modified: %v, previously %v", after, before)
			}
		})
	}
}

// After failing to read a snapshot of a later release, the node must also refuse older snapshots, to which Raft would fall back.
func TestSnapshotOfALaterVersionStopsTheNode(t *testing.T) {
	state, err := raftfsm.New()
	if err != nil {
		t.Fatal(err)
	}
	var older bytes.Buffer
	if err := state.Snapshot().Write(&older); err != nil {
		t.Fatal(err)
	}
	var told error
	f := &fsm{state: state, fatal: func(err error) { told = err }}
	later := strings.NewReader("sallyport-state-3\n and what only that version knows")
	if err := f.Restore(io.NopCloser(later)); !errors.Is(err, format.ErrVersion) {
		t.Errorf("Restore of a later version's snapshot = %v, want ErrVersion", err)
	}
	if !errors.Is(told, format.ErrVersion) {
		t.Errorf("the node was stopped with %v, want ErrVersion", told)
	}
	if err := f.Restore(io.NopCloser(&older)); !errors.Is(err, format.ErrVersion) {
		t.Errorf("Restore of an older snapshot afterwards = %v, want ErrVersion", err)
	}
}

func change(t *testing.T, path string, how func([]byte) []byte) {
	t.Helper()
	data, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	changed := how(bytes.Clone(data))
	if bytes.Equal(changed, data) {
		t.Fatalf("test setup: the edit did not change %s: %s", path, data)
	}
	if err := os.WriteFile(path, changed, 0o600); err != nil {
		t.Fatal(err)
	}
}

// bumpFormat increments the format version in the first byte of a file.
func bumpFormat(t *testing.T, path string) {
	t.Helper()
	change(t, path, func(data []byte) []byte { data[0]++; return data })
}

// laterRevocation stores a pending revocation with a field that this version does not know.
func laterRevocation(t *testing.T, dir string) {
	t.Helper()
	data, err := cbor.Marshal(map[int]any{9: "new"})
	if err != nil {
		t.Fatal(err)
	}
	sum := sha256.Sum256(data)
	for name, content := range map[string][]byte{
		"rv-0.revocation": nil, "rv-1.revocation": append(data, sum[:]...), "rv-2.revocation.new": nil,
	} {
		if err := os.WriteFile(filepath.Join(dir, "revocations", name), content, 0o600); err != nil {
			t.Fatal(err)
		}
	}
}

// appendLog appends a command to the Raft log in dir.
func appendLog(t *testing.T, dir string, data []byte) {
	t.Helper()
	s, err := storage.OpenLog(storage.LogPath(dir), nil)
	if err != nil {
		t.Fatal(err)
	}
	last, err := s.LastIndex()
	if err == nil {
		err = s.StoreLog(&raft.Log{Index: last + 1, Term: 2, Type: raft.LogCommand, Data: data})
	}
	if err := errors.Join(err, s.Close()); err != nil {
		t.Fatal(err)
	}
}

// addSnapshot passes the Raft snapshot in dir through the function how, and stores the result as a newer snapshot.
func addSnapshot(t *testing.T, dir string, how func([]byte) []byte) {
	t.Helper()
	snaps, err := raft.NewFileSnapshotStore(filepath.Join(dir, "raft"), 2, io.Discard)
	if err != nil {
		t.Fatal(err)
	}
	taken, err := snaps.List()
	if err != nil || len(taken) != 1 {
		t.Fatalf("found %d snapshots (err %v), want 1", len(taken), err)
	}
	meta, from, err := snaps.Open(taken[0].ID)
	if err != nil {
		t.Fatal(err)
	}
	data, err := io.ReadAll(from)
	if err != nil {
		t.Fatal(err)
	}
	_, trans := raft.NewInmemTransport("")
	sink, err := snaps.Create(meta.Version, meta.Index+1, meta.Term, meta.Configuration, meta.ConfigurationIndex, trans)
	if err != nil {
		t.Fatal(err)
	}
	_, err = sink.Write(how(data))
	if err := errors.Join(err, sink.Close(), from.Close()); err != nil {
		t.Fatal(err)
	}
}

// contents returns a hash of each file in a data directory. For the Raft log it hashes only the term and the
// entries, because bbolt changes the file whenever it is opened.
func contents(t *testing.T, dir string) map[string][sha256.Size]byte {
	t.Helper()
	found := map[string][sha256.Size]byte{"entries": sha256.Sum256(readAll(t, storage.LogPath(dir)))}
	err := filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() || path == storage.LogPath(dir) {
			return err
		}
		data, err := os.ReadFile(path)
		found[strings.TrimPrefix(path, dir)] = sha256.Sum256(data)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return found
}

func readAll(t *testing.T, path string) []byte {
	t.Helper()
	s, err := storage.OpenLog(path, nil)
	if err != nil {
		t.Fatal(err)
	}
	term, err := s.GetUint64([]byte("CurrentTerm"))
	if err != nil {
		t.Fatal(err)
	}
	all := binary.BigEndian.AppendUint64(nil, term)
	first, err := s.FirstIndex()
	if err != nil {
		t.Fatal(err)
	}
	var l raft.Log
	for ; s.GetLog(first, &l) == nil; first++ {
		all = append(all, l.Extensions...)
	}
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	return all
}
