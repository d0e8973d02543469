package process

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/node/credential/outbox"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// copyDir copies a data directory with the modes of its files.
func copyDir(t testing.TB, from, to string) {
	t.Helper()
	err := filepath.WalkDir(from, func(path string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		name, err := filepath.Rel(from, path)
		if err != nil {
			return err
		}
		if name == "reserve" {
			return nil // The large file "reserve" is not copied. It only sets disk space aside, and the node creates it again.
		}
		if entry.IsDir() {
			return os.MkdirAll(filepath.Join(to, name), 0o700)
		}
		content, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		return os.WriteFile(filepath.Join(to, name), content, 0o600)
	})
	if err != nil {
		t.Fatal(err)
	}
}

// rewriteFile replaces a file's content with what the given function returns for the old content.
func rewriteFile(t testing.TB, path string, how func([]byte) []byte) {
	t.Helper()
	content, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, how(content), 0o600); err != nil {
		t.Fatal(err)
	}
}

func truncated(content []byte) []byte { return content[:len(content)/2] }

func emptied([]byte) []byte { return nil }

func garbage(content []byte) []byte {
	noise := rand.NewChaCha8([32]byte{1})
	_, _ = noise.Read(content) // Reading from a ChaCha8 generator cannot fail.
	return content
}

func remove(t testing.TB, path string) {
	t.Helper()
	if err := os.RemoveAll(path); err != nil {
		t.Fatal(err)
	}
}

// expectRefusal runs a sallyport command that must fail with the given exit status. Apart from log records, the command must print only an
// error message, which must contain all the texts.
func expectRefusal(t testing.TB, status int, args []string, texts ...string) {
	t.Helper()
	p := launch(t, sallyport(t, args...))
	if got := p.waitForExit(); got != status {
		t.Errorf("exit status %d, want %d:\n%s", got, status, p.errOut)
	}
	for line := range strings.Lines(p.errOut.String()) {
		if line[0] != '{' && !strings.HasPrefix(line, "sallyport: ") {
			t.Errorf("stderr has the line %q, which is neither a log record nor the error:\n%s", line, p.errOut)
		}
	}
	for _, text := range texts {
		if !strings.Contains(p.lastLine(), text) {
			t.Errorf("the last line of stderr lacks %q:\n%s", text, p.errOut)
		}
	}
}

// makeSampleDataDir makes a data directory with some state, and returns the names of its agents.
func makeSampleDataDir(t testing.TB) (dir string, agents []string) {
	t.Helper()
	n := newNode(t)
	n.start()
	for i := range 20 {
		agents = append(agents, fmt.Sprintf("agent-%d", i))
		n.put(agent(agents[i], "role-"+strings.Repeat("x", 20)))
	}
	n.stop()
	return n.dir, agents
}

func TestNodeRefusesCorruptFiles_Long(t *testing.T) {
	t.Parallel()
	whole, _ := makeSampleDataDir(t)
	another, _ := makeSampleDataDir(t)
	foreign, err := os.ReadFile(filepath.Join(another, "identity", "node.pem"))
	if err != nil {
		t.Fatal(err)
	}
	file := func(name string) func(string) string {
		return func(dir string) string { return filepath.Join(dir, name) }
	}
	marker, log, kek := file("node.json"), file("raft/raft.db"), file("node.key")
	tlsKey, wrapKey, certificate, peers := file("identity/tls.key"), file("identity/wrap.key"), file("identity/node.pem"), file("peers.json")
	for name, test := range map[string]struct {
		harm func(t *testing.T, dir string)
		says []string
	}{
		"foreign directory": {func(t *testing.T, dir string) {
			remove(t, dir)
			if err := os.MkdirAll(dir, 0o700); err != nil {
				t.Fatal(err)
			}
			if err := os.WriteFile(filepath.Join(dir, "thesis.txt"), []byte("mine"), 0o600); err != nil {
				t.Fatal(err)
			}
		}, []string{"thesis.txt", "empty or new directory"}},
		"marker gone":      {func(t *testing.T, dir string) { remove(t, marker(dir)) }, []string{"node.json is missing", "backup"}},
		"marker truncated": {func(t *testing.T, dir string) { rewriteFile(t, marker(dir), truncated) }, []string{"node.json", "backup"}},
		"marker empty":     {func(t *testing.T, dir string) { rewriteFile(t, marker(dir), emptied) }, []string{"node.json", "backup"}},
		"marker garbage":   {func(t *testing.T, dir string) { rewriteFile(t, marker(dir), garbage) }, []string{"node.json", "backup"}},
		"marker of a newer": {func(t *testing.T, dir string) {
			rewriteFile(t, marker(dir), func([]byte) []byte { return []byte(`{"format":3,"node":"n"}`) })
		}, []string{"later version of sallyport (format 3; this version knows 2)"}},
		"outbox of a newer": {storeUnknownCommand, []string{"outbox", "later version of sallyport"}},
		"marker of an older": {func(t *testing.T, dir string) {
			rewriteFile(t, marker(dir), func([]byte) []byte { return []byte(`{"format":1,"node":"n"}`) })
		}, []string{"format 1", "version"}},
		"log gone": {func(t *testing.T, dir string) { remove(t, log(dir)) }, []string{"raft.db", "backup"}},

		"log empty":   {func(t *testing.T, dir string) { rewriteFile(t, log(dir), emptied) }, []string{"raft.db", "backup"}},
		"log garbage": {func(t *testing.T, dir string) { rewriteFile(t, log(dir), garbage) }, []string{"raft.db", "backup"}},
		"log is a directory": {func(t *testing.T, dir string) {
			remove(t, log(dir))
			if err := os.Mkdir(log(dir), 0o700); err != nil {
				t.Fatal(err)
			}
		}, []string{"raft.db"}},
		"own key gone":      {func(t *testing.T, dir string) { remove(t, tlsKey(dir)) }, []string{"identity/tls.key", "backup"}},
		"own key truncated": {func(t *testing.T, dir string) { rewriteFile(t, tlsKey(dir), truncated) }, []string{"identity/tls.key"}},
		"own key empty":     {func(t *testing.T, dir string) { rewriteFile(t, tlsKey(dir), emptied) }, []string{"identity/tls.key"}},
		"own key garbage":   {func(t *testing.T, dir string) { rewriteFile(t, tlsKey(dir), garbage) }, []string{"identity/tls.key"}},
		"wrapping key gone": {func(t *testing.T, dir string) { remove(t, wrapKey(dir)) }, []string{"identity/wrap.key", "backup"}},
		"own keys swapped": {func(t *testing.T, dir string) {
			if err := os.Rename(wrapKey(dir), tlsKey(dir)); err != nil {
				t.Fatal(err)
			}
		}, []string{"identity/tls.key"}},
		"certificate garbage": {func(t *testing.T, dir string) {
			rewriteFile(t, certificate(dir), garbage)
		}, []string{"identity/node.pem", "backup"}},
		"certificate of another key": {func(t *testing.T, dir string) {
			rewriteFile(t, certificate(dir), func([]byte) []byte { return foreign })
		}, []string{"identity/node.pem", "backup"}},
		"list of peers truncated": {func(t *testing.T, dir string) { rewriteFile(t, peers(dir), truncated) }, []string{"peers.json", "backup"}},
		"list of peers garbage":   {func(t *testing.T, dir string) { rewriteFile(t, peers(dir), garbage) }, []string{"peers.json", "backup"}},
		"key readable by others": {func(t *testing.T, dir string) {
			if err := os.Chmod(kek(dir), 0o644); err != nil {
				t.Fatal(err)
			}
		}, []string{"node.key", "0644", "chmod 600"}},
		"key of another node": {func(t *testing.T, dir string) {
			remove(t, kek(dir))
			if err := crypto.CreateKEKFile(kek(dir)); err != nil {
				t.Fatal(err)
			}
		}, []string{"identity/tls.key", "key"}},
		"key gone":    {func(t *testing.T, dir string) { remove(t, kek(dir)) }, []string{"node.key", "copy"}},
		"key garbage": {func(t *testing.T, dir string) { rewriteFile(t, kek(dir), garbage) }, []string{"node.key"}},
		"key empty":   {func(t *testing.T, dir string) { rewriteFile(t, kek(dir), emptied) }, []string{"node.key"}},
		"audit is a file": {func(t *testing.T, dir string) {
			remove(t, filepath.Join(dir, "audit"))
			if err := os.WriteFile(filepath.Join(dir, "audit"), nil, 0o600); err != nil {
				t.Fatal(err)
			}
		}, []string{"audit"}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dir := filepath.Join(t.TempDir(), "data")
			copyDir(t, whole, dir)
			test.harm(t, dir)
			before := listTree(t, dir)
			expectRefusal(t, 1, startArgs(dir), append(test.says, dir)...)
			if after := listTree(t, dir); name == "foreign directory" && after != before {
				t.Errorf("the node modified a foreign directory: %s, previously %s", after, before)
			}
		})
	}
}

// storeUnknownCommand simulates data from a later version. It writes a Raft command of an unknown type to the outbox, the folder in which
// a node keeps the results of token refreshes until they are committed.
func storeUnknownCommand(t *testing.T, dir string) {
	t.Helper()
	box, err := outbox.Open(filepath.Join(dir, "outbox"), slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	command, err := raftfsm.Encode(&raftfsm.CompleteRefresh{}, raftfsm.RequestID{})
	if err != nil {
		t.Fatal(err)
	}
	command[1] = 0x7f // Byte 1 is the high byte of the command's type, so this makes the type unknown.
	attempt := strings.Repeat("1", 32)
	err = errors.Join(
		box.Mark(outbox.Mark{Attempt: attempt, Credential: "c", Generation: 1, Kind: "refresh", Time: time.Now(), Incarnation: "r"}),
		box.Answer(attempt, 1, command),
		box.Close(),
	)
	if err != nil {
		t.Fatal(err)
	}
}

// listTree returns the paths of all files and folders below dir, separated by spaces.
func listTree(t testing.TB, dir string) string {
	t.Helper()
	var names []string
	err := filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
		names = append(names, path)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return strings.Join(names, " ")
}

func TestNodeStartsAfterLosingAFileThatItCanRecreate_Long(t *testing.T) {
	t.Parallel()
	whole, _ := makeSampleDataDir(t)
	for _, name := range []string{
		"ca.pem", "node.addr", "quic-reset.key", "cluster-reset.key", "audit", "peers.json", "identity/node.pem", "identity/web.pem",
		"revocations",
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			n := newNode(t)
			copyDir(t, whole, n.dir)
			remove(t, filepath.Join(n.dir, name))
			n.start()
			n.put(agent("B", "r"))
			n.stop()
		})
	}
}

// The test corrupts the Raft log's file at random. The node must either exit with a clear error, or start with its state intact.
func TestRaftLogCorruptionIsDetectedOrHarmless_Long(t *testing.T) {
	t.Parallel()
	whole, agents := makeSampleDataDir(t)
	for seed := range uint64(16) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			n := newNode(t)
			copyDir(t, whole, n.dir)
			random := rand.New(rand.NewPCG(seed, 1))
			rewriteFile(t, filepath.Join(n.dir, "raft", "raft.db"), func(content []byte) []byte {
				if seed%8 == 7 {
					return truncated(content)
				}
				// Four random non-zero bytes are changed. Zero bytes are skipped, because most of them are unused space in the file.
				for range 4 {
					at := random.IntN(len(content))
					for content[at] == 0 {
						at = random.IntN(len(content))
					}
					content[at] ^= byte(1 + random.IntN(255))
				}
				return content
			})
			n.launch()
			select {
			case <-n.ended:
				if status := n.waitForExit(); status != 1 || !strings.Contains(n.lastLine(), n.dir) || !strings.Contains(n.lastLine(), "backup") {
					t.Errorf("exit status %d, want 1 and an error that names the directory and a backup:\n%s", status, n.errOut)
				}
			case <-n.watchStderr("serving at"):
				n.waitUntilServing()
				list, err := n.admin().List(timeoutContext(t), manifest.KindAgent)
				if err != nil {
					t.Fatal(err)
				}
				found := map[string]bool{}
				for _, a := range list {
					found[a.Head().Metadata.Name+" "+spec(a)] = true
				}
				for _, name := range agents {
					if !found[name+" role-"+strings.Repeat("x", 20)] {
						t.Errorf("undetected corruption: agent %s changed", name)
					}
				}
				n.stop()
			}
		})
	}
}

func TestSecondProcessOnADataDirectoryIsRefused(t *testing.T) {
	t.Parallel()
	n := newNode(t)
	n.start()
	expectRefusal(t, 1, startArgs(n.dir), n.dir, "another sallyport process")
	n.put(agent("A", "r"))
	n.stop()
}

// Five processes race to bootstrap the same data directory. Only one may succeed, and the directory must then contain that one's cluster.
func TestOnlyOneConcurrentBootstrapOfADirectorySucceeds_Long(t *testing.T) {
	t.Parallel()
	for range 3 {
		dir := filepath.Join(t.TempDir(), "data")
		var all []*node
		for range 5 {
			n := &node{t: t, dir: dir}
			n.launch()
			all = append(all, n)
		}
		var winner *node
		for _, n := range all {
			select {
			case <-n.ended:
				if status := n.waitForExit(); status != 1 || !strings.Contains(n.lastLine(), dir) {
					t.Errorf("exit status %d, want 1 and an error that names the directory:\n%s", status, n.errOut)
				}
			case <-n.watchStderr("serving at"):
				if winner != nil {
					t.Fatal("two nodes serve from one directory")
				}
				winner = n
			}
		}
		if winner == nil {
			t.Fatal("none of the nodes started, want one")
		}
		winner.waitUntilServing()
		winner.put(agent("A", "r"))
		winner.stop()
		winner.start()
		winner.stop()
	}
}

func TestNodeExplainsInvalidConfiguration_Long(t *testing.T) {
	t.Parallel()
	busy, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = busy.Close() })
	taken := busy.Addr().String()
	quic, err := net.ListenPacket("udp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = quic.Close() })
	file := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(file, bytes.Repeat([]byte("x"), 10), 0o600); err != nil {
		t.Fatal(err)
	}
	for name, test := range map[string]struct {
		config string
		args   []string
		status int
		says   []string
	}{
		"unknown key":          {"region: eu\nlistn: x\n", nil, 2, []string{"node.yaml:2:1", `"listn"`, "data-dir"}},
		"wrong type":           {"region: eu\nbootstrap: [1]\n", nil, 2, []string{"node.yaml:2:1: bootstrap: takes"}},
		"no YAML":              {"region: \"eu\n", nil, 2, []string{"node.yaml:1:"}},
		"duration":             {"region: eu\n\nmax-staleness: soon\n", nil, 2, []string{"node.yaml", "soon"}},
		"file missing":         {"", []string{"--config", "/nonexistent.yaml"}, 2, []string{"/nonexistent.yaml"}},
		"flag unknown":         {"", []string{"--listn", "x"}, 2, []string{"--listn", "--help"}},
		"argument":             {"", []string{"now"}, 2, []string{"now", "--help"}},
		"address":              {"", []string{"--listen", "8443"}, 2, []string{"listen", "host:port"}},
		"public address taken": {"", []string{"--listen", taken}, 1, []string{taken, "--listen"}},
		"UDP port taken":       {"", []string{"--listen", quic.LocalAddr().String()}, 1, []string{quic.LocalAddr().String(), "--listen"}},
		"ops address taken":    {"", []string{"--ops-listen", taken}, 1, []string{taken, "--ops-listen"}},
		"cluster port taken": {
			"", []string{"--cluster-listen", quic.LocalAddr().String()}, 1, []string{quic.LocalAddr().String(), "--cluster-listen"},
		},
		"foreign cluster port": {"", []string{"--cluster-listen", "192.0.2.1:0"}, 1, []string{"192.0.2.1", "--cluster-listen"}},
		"cluster port unnamed": {"", []string{"--cluster-listen", "nowhere.invalid:0"}, 1, []string{"nowhere.invalid", "--cluster-listen"}},
		"gossip port unnamed":  {"", []string{"--gossip-listen", "nowhere.invalid:0"}, 1, []string{"nowhere.invalid", "--gossip-listen"}},
		"cluster unreachable":  {"", []string{"--cluster-advertise", "nowhere"}, 2, []string{"cluster-advertise", "nowhere"}},
		"unknown preset":       {"", []string{"--preset", "galaxy"}, 2, []string{"galaxy", "one-region"}},
		"staleness":            {"", []string{"--max-staleness", "1s"}, 1, []string{"max-staleness", "1s", "raise it"}},
		"admin address taken":  {"", []string{"--admin-listen", taken}, 1, []string{taken, "--admin-listen"}},
		"foreign address":      {"", []string{"--listen", "192.0.2.1:0"}, 1, []string{"192.0.2.1", "--listen"}},
		"certificate missing":  {"", []string{"--tls-cert", "/nonexistent.pem", "--tls-key", "/nonexistent.key"}, 1, []string{"/nonexistent."}},
		"certificate no PEM":   {"", []string{"--tls-cert", file, "--tls-key", file}, 1, []string{file}},
		"unknown KMS":          {"", []string{"--key", "otherkms://x"}, 1, []string{"awskms", "not supported"}},
		"below a file":         {"", []string{"--data-dir", filepath.Join(file, "data")}, 1, []string{file}},
		"is a file":            {"", []string{"--data-dir", file}, 1, []string{file}},
		"another id":           {"", []string{"--id", "a b"}, 2, []string{`id "a b"`}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			args := startArgs(filepath.Join(t.TempDir(), "data"))
			if test.config != "" {
				path := filepath.Join(t.TempDir(), "node.yaml")
				if err := os.WriteFile(path, []byte(test.config), 0o600); err != nil {
					t.Fatal(err)
				}
				args = append(args, "--config", path)
			}
			expectRefusal(t, test.status, append(args, test.args...), test.says...)
		})
	}
}

// A node that may not create its data directory must exit with an error that names the directory.
func TestUnwritableDataDirectoryIsRefused(t *testing.T) {
	t.Parallel()
	parent := t.TempDir()
	if os.Geteuid() == 0 {
		// Root ignores permissions, but even root cannot create files in /proc.
		parent = "/proc"
	} else if err := os.Chmod(parent, 0o500); err != nil {
		t.Fatal(err)
	}
	expectRefusal(t, 1, startArgs(filepath.Join(parent, "data")), filepath.Join(parent, "data"))
}
