package nodekey

import (
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/format"
	"github.com/sallyport-gateway/sallyport/internal/testing/vaulttest"
)

const service, other, own = "hashivault://one", "hashivault://two", "data/node.key"

// machine simulates the host of one node. It has a working directory that contains the data directory, and a fake Vault server.
type machine struct {
	t     *testing.T
	vault *vaulttest.Server
	// If crash is set, writing a file succeeds on disk but returns an error, to simulate a crash right after the write.
	crash bool
	onLog func(line string) // called for each log line, if set
}

func newMachine(t *testing.T) *machine {
	m := &machine{t: t, vault: vaulttest.New()}
	t.Cleanup(m.vault.Close)
	m.vault.Configure(t.Setenv)
	t.Chdir(t.TempDir())
	m.must(os.Mkdir("data", 0o700))
	return m
}

func (*machine) File(name string) string { return filepath.Join("data", name) }

func (m *machine) WriteFile(name string, data []byte) error {
	m.must(os.WriteFile(m.File(name+".new"), data, 0o600))
	m.must(os.Rename(m.File(name+".new"), m.File(name)))
	if m.crash {
		return errors.New("crash")
	}
	return nil
}

func (m *machine) Write(line []byte) (int, error) {
	if m.onLog != nil {
		m.onLog(string(line))
	}
	return len(line), nil
}

func (m *machine) must(err error) {
	m.t.Helper()
	if err != nil {
		m.t.Fatal(err)
	}
}

func (m *machine) fails(err error, want string) {
	m.t.Helper()
	if err == nil || !strings.Contains(err.Error(), want) {
		m.t.Errorf("got %v, want %q", err, want)
	}
}

func (m *machine) open(ctx context.Context, uri string, fresh bool) (*Key, error) {
	return Open(ctx, m, uri, fresh, slog.New(slog.NewTextHandler(m, nil)))
}

func (m *machine) create(uri string) *Key {
	m.t.Helper()
	k, err := m.open(m.t.Context(), uri, true)
	m.must(err)
	return k
}

func (m *machine) restarts(uri string, with *Key) {
	m.t.Helper()
	k, err := m.open(m.t.Context(), uri, false)
	m.must(err)
	if !k.KEK().Export().Equal(with.KEK().Export()) {
		m.t.Errorf("%s opens a different key", uri)
	}
}

func (m *machine) clearIn(k *Key, want ...string) {
	m.t.Helper()
	var found []string
	key := strings.TrimSpace(strings.TrimPrefix(k.KEK().Export().ExposeString(), clearHead))
	m.must(filepath.WalkDir(".", func(path string, _ fs.DirEntry, err error) error {
		if content, _ := os.ReadFile(path); strings.Contains(string(content), key) {
			found = append(found, path)
		}
		return err
	}))
	if !slices.Equal(found, want) {
		m.t.Errorf("the clear key is in %v, want %v", found, want)
	}
}

func TestRewrapMovesTheNodeKeyBetweenFilesAndKeyServices(t *testing.T) {
	for _, c := range []struct{ from, to, clear, oldStart string }{
		{own, service, "", `wrapped by "` + service},
		{"outside", service, "", `wrapped by "` + service},
		{service, other, "", `wrapped by "` + other},
		{service, own, own, "start without --key"},
		{service, "outside", "outside", "give that file as --key"},
	} {
		t.Run(c.from+" to "+c.to, func(t *testing.T) {
			m := newMachine(t)
			k := m.create(c.from)
			for range 2 {
				m.must(k.Rewrap(t.Context(), c.to))
				m.clearIn(k, strings.Fields(c.clear)...)
			}
			if (wrappedText(k) == "") != (c.clear != "") {
				t.Errorf("Wrapped = %q, want it empty only for a key stored in clear", wrappedText(k))
			}
			_, err := m.open(t.Context(), c.from, false)
			m.fails(err, c.oldStart)
			m.restarts(c.to, k)
		})
	}
}

func TestRefusedRewrapOfTheNodeKeyChangesNothing(t *testing.T) {
	for name, c := range map[string]struct {
		from, to, want string
		prepare        func(*machine)
	}{
		"may only encrypt":  {own, service, "decrypt with", func(m *machine) { m.vault.Fail("transit/decrypt", 403) }},
		"outage":            {own, service, "unavailable", func(m *machine) { m.vault.Fail("", 503) }},
		"another node.key":  {"outside", service, "move it away", func(m *machine) { m.must(crypto.CreateKEKFile(own)) }},
		"target exists":     {service, "outside", "exists already", func(m *machine) { m.must(crypto.CreateKEKFile("outside")) }},
		"no such directory": {service, "missing/key", "no such file", func(*machine) {}},
		"file to file":      {own, "outside", "move that file", func(*machine) {}},
	} {
		t.Run(name, func(t *testing.T) {
			m := newMachine(t)
			k := m.create(c.from)
			c.prepare(m)
			m.fails(k.Rewrap(t.Context(), c.to), c.want)
			m.restarts(c.from, k)
		})
	}
}

func TestStartupFinishesAnInterruptedRewrapOfTheNodeKey(t *testing.T) {
	m := newMachine(t)
	m.create("outside")
	m.must(os.Symlink("../outside", own))
	k := m.create(own)
	m.crash = true
	m.fails(k.Rewrap(t.Context(), service), "crash")
	m.crash = false
	m.clearIn(k, "outside")
	m.restarts(service, k)
	m.clearIn(k)

	// Simulate a crash while the node's key was being moved from the key service back to a file, which leaves a ".new" file behind.
	m.must(k.KEK().CreateFile(own + ".new"))
	m.must(k.KEK().CreateFile("outside"))
	k = m.create(service)
	m.clearIn(k, "outside")
	m.must(k.Rewrap(t.Context(), "outside"))
	m.restarts("outside", k)
}

func TestLoadingTheNodeKeyWaitsForTheKeyServiceOnlyDuringAnOutage(t *testing.T) {
	m := newMachine(t)
	k := m.create(service)
	var logged string
	m.vault.Fail("", 503)
	m.onLog = func(line string) { logged = line; m.vault.Fail("", 0) }
	m.restarts(service, k)
	if !strings.Contains(logged, "waiting for the key management service") || !strings.Contains(logged, service) {
		t.Errorf("log = %q, want a notice of waiting that names the service", logged)
	}

	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	m.onLog = func(string) { cancel() }
	m.vault.Fail("", 403)
	_, err := m.open(ctx, service, false)
	m.fails(err, "permissions")
	m.vault.Close()
	if _, err := m.open(ctx, service, false); !errors.Is(err, context.Canceled) {
		t.Errorf("got %v, want the end of the wait", err)
	}
}

func TestUnreadableWrappedKeyIsNotReplaced(t *testing.T) {
	m := newMachine(t)
	k := m.create(service)
	if _, err := crypto.OpenKEK(t.Context(), own); !errors.Is(err, format.ErrVersion) {
		t.Errorf("OpenKEK of a wrapped key = %v, want ErrVersion", err)
	}
	for want, content := range map[string]string{
		"later version":  "sallyport-kek-v3:x",
		"corrupt":        wrappedText(k)[:40],
		"not wrapped":    "",
		"did not return": strings.Replace(wrappedText(k), k.KEK().ID(), "00", 1),
	} {
		m.must(m.WriteFile(keyFile, []byte(content)))
		_, err := m.open(t.Context(), service, true)
		m.fails(err, want)
		if now, _ := os.ReadFile(own); string(now) != content {
			t.Errorf("%s: the file was changed", want)
		}
	}
}

func FuzzParseWrapped(f *testing.F) {
	f.Add(`sallyport-kek-v2:{"url":"hashivault://k","id":"00","ciphertext":"eA==","replaces":"/k"}`)
	f.Add("sallyport-kek-v2")
	f.Fuzz(func(t *testing.T, text string) {
		w, err := ParseWrapped(text)
		if err != nil {
			return
		}
		if again, err := ParseWrapped(w.encode()); err != nil || !reflect.DeepEqual(w, again) {
			t.Errorf("%+v decodes as %+v (err %v), want the same", w, again, err)
		}
	})
}

func wrappedText(k *Key) string {
	_, wrapped := k.Wrapped()
	return wrapped
}
