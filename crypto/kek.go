package crypto

import (
	"bytes"
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/url"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"

	"github.com/tink-crypto/tink-go/v2/aead/subtle"
	"github.com/tink-crypto/tink-go/v2/tink"

	"github.com/sallyport-gateway/sallyport/internal/durable"
	"github.com/sallyport-gateway/sallyport/internal/format"
	"github.com/sallyport-gateway/sallyport/internal/textfile"
)

const (
	kekFilePrefix = "sallyport-kek-v1:" // v1 is the format version; version 2 is the wrapped key file of package nodekey
	kekSize       = 32
	kekIDSize     = 8

	// kekSealedVersion is the first byte of the output of KEK.Seal, followed by the KEK's id, a nonce and the ciphertext. It differs from
	// wrappedVersion so that the two formats cannot be confused.
	kekSealedVersion = 2
	kekSealContext   = "sallyport sealed by kek v1"

	// maxKEKFile limits how much of a key file is read, since the path may point to an arbitrary file.
	maxKEKFile = 1024
)

// ErrDamagedSecret means that a sealed secret is corrupt, or that KEK.Seal sealed it under a different name.
var ErrDamagedSecret = errors.New("corrupt, or sealed under another name; restore it from a backup")

// KEK is a key-encryption key. It is stored outside the replicated state, and is used only to wrap keyrings and to seal the node's own
// private keys.
type KEK struct {
	aead concealed[tink.AEAD]
	id   [kekIDSize]byte
	key  Secret
}

// CreateKEKFile writes a new key-encryption key to path. The directory must exist and the file must not. The file appears atomically, is
// readable only by its owner, and is synced to disk before CreateKEKFile returns.
func CreateKEKFile(path string) error {
	kek, err := NewKEK()
	if err != nil {
		return err
	}
	return kek.CreateFile(path)
}

// CreateFile is like CreateKEKFile, but writes this existing key.
func (k *KEK) CreateFile(path string) error {
	temporary, err := writeTemporary(path, k.Export().ExposeString())
	if err != nil {
		return fmt.Errorf("create key file %s: %w", path, err)
	}
	defer os.Remove(temporary)

	// Use a hard link, because a rename would overwrite an existing file.
	err = os.Link(temporary, path)
	if errors.Is(err, fs.ErrExist) {
		return fmt.Errorf(
			"create key file %s: the file exists already, and replacing it would lose all data sealed with it; use it or choose another path: %w",
			path, err,
		)
	}
	if err != nil {
		return fmt.Errorf("create key file: %w; the file system must support hard links", err)
	}
	// Without this sync, a power failure could lose the directory entry after data has been sealed with the key.
	if err := durable.SyncDir(filepath.Dir(path)); err != nil {
		return fmt.Errorf("create key file %s: %w", path, errors.Join(err, os.Remove(path)))
	}
	return nil
}

// writeTemporary writes content to a new file next to path and returns its name. It syncs the file, but not the directory.
func writeTemporary(path, content string) (name string, err error) {
	file, err := os.CreateTemp(filepath.Dir(path), "."+filepath.Base(path)+".*.tmp") // with mode 0600
	if err != nil {
		return "", err
	}
	_, err = file.WriteString(content)
	if err = errors.Join(err, file.Sync(), file.Close()); err != nil {
		return "", errors.Join(err, os.Remove(file.Name()))
	}
	return file.Name(), nil
}

// OpenKEK loads a key-encryption key from a path or a file: URI.
func OpenKEK(_ context.Context, uri string) (*KEK, error) {
	path, err := KEKPath(uri)
	if err != nil {
		return nil, err
	}
	content, err := readKEKFile(path)
	if err != nil {
		return nil, err
	}
	key, err := parseKEK(content)
	if err != nil {
		return nil, fmt.Errorf("key file %s: %w", path, err)
	}
	return newKEK(key)
}

// ID returns an identifier for logs and error messages that reveals nothing about the key.
func (k *KEK) ID() string { return fmt.Sprintf("%x", k.id) }

func newKEK(key []byte) (*KEK, error) {
	aead, err := subtle.NewAESGCM(key)
	if err != nil {
		return nil, fmt.Errorf("open key-encryption key: %w", err)
	}
	mac := hmac.New(sha256.New, key)
	mac.Write([]byte("sallyport kek id"))
	return &KEK{aead: conceal[tink.AEAD](aead), id: [kekIDSize]byte(mac.Sum(nil)), key: NewSecret(key)}, nil
}

// Seal encrypts one of the node's secrets, such as a private key, for storage in a file. Open must be given the same name.
func (k *KEK) Seal(name string, secret Secret) ([]byte, error) {
	if name == "" {
		return nil, errors.New("seal with key-encryption key: no name given")
	}
	ciphertext, err := k.aead().Encrypt(secret.Expose(), kekBinding(name))
	if err != nil {
		return nil, fmt.Errorf("seal %q with key-encryption key %s: %w", name, k.ID(), err)
	}
	return append(append([]byte{kekSealedVersion}, k.id[:]...), ciphertext...), nil
}

// Open decrypts the output of Seal for this name. The error wraps ErrWrongKEK, ErrDamagedSecret or format.ErrVersion.
func (k *KEK) Open(name string, sealed []byte) (Secret, error) {
	if len(sealed) < 1+kekIDSize {
		return Secret{}, fmt.Errorf("open %q: %d bytes are too few: %w", name, len(sealed), ErrDamagedSecret)
	}
	if err := checkVersion(sealed, kekSealedVersion, k.id, ErrDamagedSecret); err != nil {
		return Secret{}, fmt.Errorf("open %q: %w", name, err)
	}
	// The key id is not authenticated, so it only selects a better error message. Decryption below is the real check.
	if id := [kekIDSize]byte(sealed[1:]); id != k.id {
		return Secret{}, fmt.Errorf(
			"open %q: the secret needs the key-encryption key %x, but %s was given; use the right key file: %w", name, id, k.ID(), ErrWrongKEK,
		)
	}
	plaintext, err := k.aead().Decrypt(sealed[1+kekIDSize:], kekBinding(name))
	if err != nil {
		return Secret{}, fmt.Errorf("open %q: %w", name, ErrDamagedSecret)
	}
	return ownSecret(plaintext), nil
}

// kekBinding returns the associated data for Seal. It never equals a keyring's name, which is the associated data for Keyring.Wrap.
func kekBinding(name string) []byte { return signedFields(kekSealContext, []byte(name)) }

// IsKEKText reports whether a text is the content of a key file, in any format.
func IsKEKText(text string) bool {
	return strings.HasPrefix(textfile.TrimBlank(text), "sallyport-kek-v")
}

// KEKPath returns the file path that uri refers to. A colon after a slash is part of a file name, not the end of a scheme.
func KEKPath(uri string) (string, error) {
	if uri == "" {
		return "", errors.New("no key-encryption key is configured: give the path of a key file")
	}
	if IsKEKText(uri) && strings.Contains(uri, ":") { // the errors below quote uri
		return "", errors.New("the key itself was given in place of its file: save it to a file with mode 600, and give that file's path")
	}
	scheme, _, hasScheme := strings.Cut(uri, ":")
	if !hasScheme || strings.ContainsRune(scheme, filepath.Separator) || filepath.VolumeName(uri) != "" {
		return uri, nil
	}
	if !strings.EqualFold(scheme, "file") {
		return "", fmt.Errorf(
			"key %q: scheme %q is not supported by this version; give a path or a file: URI (write ./%s for a file of that name)", uri, scheme, uri,
		)
	}
	parsed, err := url.Parse(uri)
	if err != nil {
		return "", fmt.Errorf("key %q: %w", uri, err)
	}
	if parsed.Host != "" && parsed.Host != "localhost" {
		return "", fmt.Errorf("key %q: a file: URI names a file on this machine; write file:///path", uri)
	}
	if path := parsed.Path + parsed.Opaque; path != "" {
		return path, nil
	}
	return "", fmt.Errorf("key %q: the URI has no path; write file:///path", uri)
}

// readKEKFile reads a key file, after checking on the open file that other users cannot read it.
func readKEKFile(path string) ([]byte, error) {
	// Without O_NONBLOCK, opening a FIFO would block until it has a writer.
	file, err := os.OpenFile(path, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("open key file: %w; check the path, or restore the file from a backup", err)
	}
	if err != nil {
		return nil, fmt.Errorf("open key file: %w", err)
	}
	defer file.Close()

	info, err := file.Stat()
	if err != nil {
		return nil, fmt.Errorf("open key file: %w", err)
	}
	if !info.Mode().IsRegular() {
		return nil, fmt.Errorf("key file %s: not a regular file", path)
	}
	// Accept mode 0440 if root owns the file. Kubernetes mounts Secrets that way, and the service cannot change the mode.
	// Windows uses ACLs, which the mode bits do not reflect.
	perm := info.Mode().Perm()
	if provided := perm == 0o440 && ownedByRoot(info); perm&^0o600 != 0 && !provided && runtime.GOOS != "windows" {
		return nil, fmt.Errorf("key file %s: mode %04o gives other users access to the key; run: chmod 600 %s", path, perm, path)
	}
	content, err := io.ReadAll(io.LimitReader(file, maxKEKFile))
	if err != nil {
		return nil, fmt.Errorf("read key file: %w", err)
	}
	return content, nil
}

// parseKEK extracts the key from a key file's content. Errors never quote the content, because a wrong file may hold another secret.
func parseKEK(content []byte) ([]byte, error) {
	if len(content) == 0 {
		return nil, errors.New(
			"the file is empty, as after an interrupted write; restore it from a backup, or remove it if nothing was ever sealed with it",
		)
	}
	if text, err := textfile.Read(bytes.NewReader(content), maxKEKFile); err == nil { // the checks below explain any other content
		content = []byte(textfile.TrimBlank(string(text)))
	}
	if err := format.CheckHead("the key file", content, kekFilePrefix); errors.Is(err, format.ErrVersion) {
		return nil, err
	}
	line, ok := strings.CutPrefix(string(content), kekFilePrefix)
	if !ok {
		return nil, fmt.Errorf("not a Sallyport key file (which begins with %q); check the path", kekFilePrefix)
	}
	key, err := base64.StdEncoding.Strict().DecodeString(line)
	if err != nil || len(key) != kekSize || strings.ContainsAny(line, "\r\n") {
		return nil, fmt.Errorf("the file is corrupt: want %d bytes in base64 on one line after the prefix; restore it from a backup", kekSize)
	}
	return key, nil
}
