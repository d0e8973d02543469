package crypto

import (
	"bytes"
	"encoding/base64"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/sallyport-gateway/sallyport/internal/format"
)

// newTestKEK creates a key-encryption key (KEK) in a temporary file, and loads it.
func newTestKEK(t testing.TB) *KEK {
	t.Helper()
	path := filepath.Join(t.TempDir(), "kek")
	if err := CreateKEKFile(path); err != nil {
		t.Fatal(err)
	}
	kek, err := OpenKEK(t.Context(), path)
	if err != nil {
		t.Fatal(err)
	}
	return kek
}

func TestCreateKEKFileWritesAFileThatOnlyItsOwnerCanRead(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, "kek")
	if err := CreateKEKFile(path); err != nil {
		t.Fatal(err)
	}
	info, err := os.Stat(path)
	if err != nil {
		t.Fatal(err)
	}
	if info.Mode().Perm() != 0o600 {
		t.Errorf("mode is %04o, want 0600", info.Mode().Perm())
	}
	before, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if !strings.HasPrefix(string(before), "sallyport-kek-v1:") || strings.Count(string(before), "\n") != 1 {
		t.Error("the key file is not a single line that begins with sallyport-kek-v1:")
	}

	if err := CreateKEKFile(path); !errors.Is(err, fs.ErrExist) {
		t.Errorf("creating the key file again = %v, want fs.ErrExist", err)
	}
	if after, err := os.ReadFile(path); err != nil || string(after) != string(before) {
		t.Errorf("the existing key file was changed (%v)", err)
	}
	if err := CreateKEKFile(filepath.Join(dir, "missing", "kek")); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("creating the key file in a missing directory = %v, want fs.ErrNotExist", err)
	}
}

// While several callers race to create the key file, a reader must see either no file or a complete one. No temporary file may remain.
func TestCreateKEKFileIsAtomic(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, "kek")
	const creators = 8
	created := make(chan error, creators)
	for range creators {
		go func() { created <- CreateKEKFile(path) }()
	}
	made := 0
	for finished := 0; finished < creators; {
		select {
		case err := <-created:
			finished++
			if err == nil {
				made++
			} else if !errors.Is(err, fs.ErrExist) {
				t.Error(err)
			}
		default:
			if content, err := os.ReadFile(path); err == nil {
				if _, err := parseKEK(content); err != nil {
					t.Fatalf("the key file was visible but could not be opened: %v", err)
				}
			}
		}
	}
	if made != 1 {
		t.Errorf("%d of %d made the file, want one", made, creators)
	}
	entries, err := os.ReadDir(dir)
	if err != nil || len(entries) != 1 || entries[0].Name() != "kek" {
		t.Errorf("directory entries = %v (err %v), want only the key file", entries, err)
	}

	// CreateKEKFile must not replace a dangling symbolic link, because the link may point to a key on a disk that is not mounted yet.
	if err := os.Symlink(filepath.Join(dir, "elsewhere"), filepath.Join(dir, "link")); err != nil {
		t.Fatal(err)
	}
	if err := CreateKEKFile(filepath.Join(dir, "link")); !errors.Is(err, fs.ErrExist) {
		t.Errorf("over a dangling link: %v, want fs.ErrExist", err)
	}
}

func TestKeyEncryptionKeyDecryptsTheValuesThatItEncrypted(t *testing.T) {
	kek := newTestKEK(t)
	for _, value := range []string{"", "x", canary, string(make([]byte, 1<<16))} {
		sealed, err := kek.Seal("node.key", SecretString(value))
		if err != nil {
			t.Fatal(err)
		}
		if len(value) > 8 && bytes.Contains(sealed, []byte(value)) {
			t.Error("the sealed value contains the secret")
		}
		opened, err := kek.Open("node.key", sealed)
		if err != nil || opened.ExposeString() != value {
			t.Errorf("a secret of %d bytes differs after Seal and Open (err %v)", len(value), err)
		}
	}
	if _, err := kek.Seal("", SecretString(canary)); err == nil {
		t.Error("Seal accepted an empty name")
	}
}

func TestKeyEncryptionKeyRefusesInvalidCiphertexts(t *testing.T) {
	kek, otherKEK := newTestKEK(t), newTestKEK(t)
	sealed, err := kek.Seal("node.key", SecretString(canary))
	if err != nil {
		t.Fatal(err)
	}
	otherSealed, err := otherKEK.Seal("node.key", SecretString(canary))
	if err != nil {
		t.Fatal(err)
	}
	wrapped, err := newTestKeyring(t, "node.key").Wrap(kek)
	if err != nil {
		t.Fatal(err)
	}
	asSealed := append([]byte{kekSealedVersion}, wrapped[1:]...)
	asWrapped := append([]byte{wrappedVersion}, sealed[1:]...)
	forged := append(bytes.Clone(sealed[:1+kekIDSize]), otherSealed[1+kekIDSize:]...)

	tests := map[string]struct {
		name    string
		sealed  []byte
		kek     *KEK
		want    error
		message string
	}{
		"wrong KEK":   {"node.key", sealed, otherKEK, ErrWrongKEK, kek.ID()},
		"wrong name":  {"hpke.key", sealed, kek, ErrDamagedSecret, "hpke.key"},
		"no name":     {"", sealed, kek, ErrDamagedSecret, "another name"},
		"empty":       {"node.key", nil, kek, ErrDamagedSecret, "0 bytes"},
		"header only": {"node.key", sealed[:1+kekIDSize], kek, ErrDamagedSecret, "corrupt"},
		"later version": {
			"node.key", append([]byte{9}, sealed[1:]...), kek, format.ErrVersion, "later version of sallyport (format 9; this version knows 2)",
		},
		"forged KEK id":   {"node.key", forged, kek, ErrDamagedSecret, "corrupt"},
		"a keyring":       {"node.key", wrapped, kek, ErrDamagedSecret, "format 1"},
		"keyring as such": {"node.key", asSealed, kek, ErrDamagedSecret, "corrupt"},
		"one byte more":   {"node.key", append(bytes.Clone(sealed), 0), kek, ErrDamagedSecret, "corrupt"},
	}
	for name, test := range tests {
		secret, err := test.kek.Open(test.name, test.sealed)
		if !errors.Is(err, test.want) || !strings.Contains(err.Error(), test.message) || !secret.Empty() {
			t.Errorf("%s: %v, want %v with %q", name, err, test.want, test.message)
		}
	}
	for n := range len(sealed) {
		if _, err := kek.Open("node.key", sealed[:n]); !errors.Is(err, ErrDamagedSecret) {
			t.Errorf("cut to %d bytes: %v, want ErrDamagedSecret", n, err)
		}
	}
	if _, err := UnwrapKeyring("node.key", asWrapped, kek); !errors.Is(err, ErrDamagedKeyring) {
		t.Errorf("a sealed secret as a keyring: %v, want ErrDamagedKeyring", err)
	}
}

func FuzzKEKOpen(f *testing.F) {
	kek := newTestKEK(f)
	sealed, err := kek.Seal("node.key", SecretString(canary))
	if err != nil {
		f.Fatal(err)
	}
	f.Add(sealed)
	f.Add(sealed[:20])
	f.Add([]byte{})
	f.Fuzz(func(t *testing.T, data []byte) {
		secret, err := kek.Open("node.key", data)
		switch {
		case err == nil && (!bytes.Equal(data, sealed) || secret.ExposeString() != canary):
			t.Fatal("Open accepted data that was never sealed")
		case err != nil && !errors.Is(err, ErrWrongKEK) && !errors.Is(err, ErrDamagedSecret) && !errors.Is(err, format.ErrVersion):
			t.Fatalf("Open = %v, want ErrWrongKEK, ErrDamagedSecret or ErrVersion", err)
		}
	})
}

func TestOpenKEKAcceptsOnlyValidKeyURIs(t *testing.T) {
	dir := t.TempDir()
	t.Chdir(dir)
	path := filepath.Join(dir, "kek")
	for _, name := range []string{path, filepath.Join(dir, "a:b")} {
		if err := CreateKEKFile(name); err != nil {
			t.Fatal(err)
		}
	}
	want, err := OpenKEK(t.Context(), path)
	if err != nil {
		t.Fatal(err)
	}

	for _, uri := range []string{"kek", "./kek", "file:kek", "file:" + path, "file://" + path, "file://localhost" + path, "FILE:" + path} {
		kek, err := OpenKEK(t.Context(), uri)
		if err != nil || kek.ID() != want.ID() {
			t.Errorf("OpenKEK(%q) did not return the file's key (err %v)", uri, err)
		}
	}
	if kek, err := OpenKEK(t.Context(), "./a:b"); err != nil || kek.ID() == want.ID() {
		t.Errorf("OpenKEK of a path with a colon did not return that file's key (err %v)", err)
	}

	refused := map[string]string{
		"":                        "no key-encryption key is configured",
		"a:b":                     "not supported by this version",
		"awskms:///alias/x":       "not supported by this version",
		"gcpkms://projects/p":     "not supported by this version",
		"hcvault://host/transit":  "not supported by this version",
		"file://other-host/kek":   "on this machine",
		"file:":                   "no path",
		"file:///%zz":             "invalid URL escape",
		filepath.Join(dir, "no"):  "restore the file from a backup",
		"file://" + path + "/kek": "not a directory",
	}
	for uri, message := range refused {
		if _, err := OpenKEK(t.Context(), uri); err == nil || !strings.Contains(err.Error(), message) {
			t.Errorf("OpenKEK(%q): %v, want an error with %q", uri, err, message)
		}
	}
}

func TestOpenKEKRefusesLooseFilePermissions(t *testing.T) {
	path := filepath.Join(t.TempDir(), "kek")
	if err := CreateKEKFile(path); err != nil {
		t.Fatal(err)
	}
	for mode, ok := range map[fs.FileMode]bool{
		0o600: true, 0o400: true,
		0o640: false, 0o604: false, 0o620: false, 0o602: false, 0o644: false, 0o660: false, 0o700: false, 0o601: false, 0o777: false,
	} {
		if err := os.Chmod(path, mode); err != nil {
			t.Fatal(err)
		}
		_, err := OpenKEK(t.Context(), path)
		if ok && err != nil {
			t.Errorf("OpenKEK of a file with mode %04o = %v, want success", mode, err)
		}
		if !ok && (err == nil || !strings.Contains(err.Error(), "chmod 600 "+path)) {
			t.Errorf("mode %04o: %v, want an error that says how to fix it", mode, err)
		}
	}
}

func TestOpenKEKAcceptsAGroupReadableKeyOnlyIfRootOwnsIt(t *testing.T) {
	path := filepath.Join(t.TempDir(), "kek")
	if err := errors.Join(CreateKEKFile(path), os.Chmod(path, 0o440)); err != nil {
		t.Fatal(err)
	}
	if os.Geteuid() == 0 {
		if _, err := OpenKEK(t.Context(), path); err != nil {
			t.Errorf("opening a key file owned by root failed: %v", err)
		}
		if err := os.Chown(path, 1, -1); err != nil {
			t.Skipf("there is no other user: %v", err)
		}
	}
	if _, err := OpenKEK(t.Context(), path); err == nil || !strings.Contains(err.Error(), "chmod 600") {
		t.Errorf("another user's key: %v, want it refused for its mode", err)
	}
}

func TestOpenKEKRefusesAFileThatIsNotAKey(t *testing.T) {
	key := base64.StdEncoding.EncodeToString(make([]byte, kekSize))
	tests := map[string]struct{ content, message string }{
		"empty":              {"", "empty"},
		"raw bytes":          {strings.Repeat("\x01", 32), "not a Sallyport key file"},
		"PEM":                {"-----BEGIN PRIVATE KEY-----\nMIIB\n", "not a Sallyport key file"},
		"a later version":    {"sallyport-kek-v2:" + key + "\n", "later version of sallyport (format 2; this version knows 1)"},
		"prefix only":        {kekFilePrefix + "\n", "corrupt"},
		"31 bytes":           {kekFilePrefix + base64.StdEncoding.EncodeToString(make([]byte, 31)), "corrupt"},
		"33 bytes":           {kekFilePrefix + base64.StdEncoding.EncodeToString(make([]byte, 33)), "corrupt"},
		"cut short":          {kekFilePrefix + key[:20], "corrupt"},
		"not base64":         {kekFilePrefix + "!" + key[1:], "corrupt"},
		"two lines":          {kekFilePrefix + key[:10] + "\n" + key[10:], "corrupt"},
		"something after it": {kekFilePrefix + key + "\nmore\n", "corrupt"},
		"huge":               {kekFilePrefix + strings.Repeat("A", 1<<20), "corrupt"},
	}
	for name, test := range tests {
		path := filepath.Join(t.TempDir(), "kek")
		if err := os.WriteFile(path, []byte(test.content), 0o600); err != nil {
			t.Fatal(err)
		}
		_, err := OpenKEK(t.Context(), path)
		if err == nil || !strings.Contains(err.Error(), test.message) || !strings.Contains(err.Error(), path) {
			t.Errorf("%s: %v, want an error with %q and the path", name, err, test.message)
		}
		if err != nil && strings.Contains(err.Error(), key[:20]) {
			t.Errorf("%s: the error leaks the file's content: %v", name, err)
		}
	}
}

func TestImportKEKAcceptsAKeyWithStrayWhitespaceOrInUTF16(t *testing.T) {
	want := newTestKEK(t)
	line := strings.TrimSpace(want.Export().ExposeString())
	for name, content := range map[string]string{
		"no final newline":  line,
		"spaces":            "\n\t " + line + " \r\n\n",
		"invisible spaces":  "\u200b" + line + "\u00a0",
		"a byte order mark": "\ufeff" + line,
		"UTF-16":            "\xff\xfe" + strings.Join(strings.Split(line, ""), "\x00") + "\x00",
	} {
		if got, err := ImportKEK(SecretString(content)); err != nil || got.ID() != want.ID() {
			t.Errorf("%s: got another key (err %v), want %s", name, err, want.ID())
		}
	}
}

func TestOpenKEKRefusesADirectoryOrPipeAsTheKeyFile(t *testing.T) {
	dir := t.TempDir()
	fifo := filepath.Join(dir, "fifo")
	if err := syscall.Mkfifo(fifo, 0o600); err != nil {
		t.Fatal(err)
	}
	for _, path := range []string{dir, fifo} {
		if _, err := OpenKEK(t.Context(), path); err == nil || !strings.Contains(err.Error(), "not a regular file") {
			t.Errorf("OpenKEK(%q): %v, want a refusal", path, err)
		}
	}
}
