// Package nodekey stores a node's key-encryption key, which protects its other keys. The key is either unencrypted in a file ("clear"), or
// in the data directory, encrypted by a key management service ("wrapped").
//
// At a start, a service that is unreachable, throttles or answers 5xx is retried without a time limit. A denial, an unknown key or a TLS
// failure ends the start. A missing host name, token file or credential is retried for mistakeGrace, in case it is about to appear.
package nodekey

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/retry"
	"github.com/sallyport-gateway/sallyport/internal/textfile"
	"github.com/sallyport-gateway/sallyport/node/keys/kms"
)

const (
	keyFile = "node.key"

	firstPause, maxPause = 250 * time.Millisecond, 15 * time.Second
	// mistakeGrace is how long Open retries a failure that looks like a mistake in the configuration.
	mistakeGrace = 10 * time.Second
)

// Dir is the node's data directory.
type Dir interface {
	File(name string) string
	// WriteFile replaces a file atomically and durably.
	WriteFile(name string, data []byte) error
}

// Key is a node's key-encryption key, decrypted in memory, and the place where it is stored.
type Key struct {
	dir Dir
	log *slog.Logger
	kek *crypto.KEK

	wrapped atomic.Pointer[Wrapped] // the key as encrypted by a key management service; nil if it is stored unencrypted
	mu      sync.Mutex              // held while the key is moved to another storage
	path    string                  // the file with the unencrypted key; empty if a key management service protects it

	status atomic.Pointer[serviceStatus] // nil if the key is stored unencrypted
}

// Open loads the key that uri names, which is a file or a service URL. It retries an unavailable service until ctx ends. If fresh is set,
// the node has sealed nothing yet, and Open creates a missing key.
func Open(ctx context.Context, dir Dir, uri string, fresh bool, log *slog.Logger) (*Key, error) {
	k := &Key{dir: dir, log: log}
	var mistakenSince time.Time
	for backoff := (retry.Backoff{Min: firstPause, Max: maxPause}); ; {
		err := k.open(ctx, uri, fresh)
		if err == nil {
			return k, nil
		}
		pause := backoff.Next().Round(time.Millisecond)
		switch {
		case errors.Is(err, kms.ErrUnavailable):
			mistakenSince = time.Time{}
		case !errors.Is(err, kms.ErrMisconfigured):
			return nil, err
		case mistakenSince.IsZero():
			mistakenSince = time.Now()
		case time.Since(mistakenSince)+pause > mistakeGrace:
			return nil, err
		}
		log.Warn("waiting for the key management service: the node cannot start without its key", "retry_in", pause.String(), "error", err)
		if err := retry.Sleep(ctx, pause); err != nil {
			return nil, fmt.Errorf("wait for %s: %w", uri, err)
		}
	}
}

// OpenFile loads an unencrypted key file for an offline command. If a key management service has encrypted the file, the error says what to
// do.
func OpenFile(ctx context.Context, uri string) (*crypto.KEK, error) {
	content, _ := readRegular(uri) // a read error is reported when the key is opened below
	if w, err := ParseWrapped(content); err == nil {
		return nil, fmt.Errorf("%s is wrapped by %q: give that as --key", uri, w.URL)
	}
	return crypto.OpenKEK(ctx, uri)
}

// OpenStopped loads the key of a stopped node, and changes no file. uri is as for Open, or empty for the default file. wrapped is as in
// Key.Wrapped.
func OpenStopped(ctx context.Context, dataDir, uri string) (kek *crypto.KEK, wrapped string, err error) {
	own := filepath.Join(dataDir, keyFile)
	if !kms.IsURL(uri) {
		kek, err = OpenFile(ctx, cmp.Or(uri, own))
		return kek, "", err
	}
	content, err := readRegular(own)
	if err != nil {
		return nil, "", fmt.Errorf("read the wrapped key: %w", err)
	}
	if strings.HasPrefix(content, clearHead) {
		return nil, "", fmt.Errorf("%s is not wrapped by a service: leave out --key", own)
	}
	w, err := ParseWrapped(content)
	if err != nil {
		return nil, "", fmt.Errorf("%s: %w", own, err)
	}
	u, err := w.unwrapOwn(ctx, uri)
	return u.kek, w.encodeForBackup(), err
}

// KEK returns the key-encryption key. Moving it to another storage does not change it.
func (k *Key) KEK() *crypto.KEK { return k.kek }

// Wrapped returns the URL of the key management service and the key as encrypted by it, for backups. ParseWrapped reads that form. Both
// are empty if the key is stored unencrypted.
func (k *Key) Wrapped() (service, wrapped string) {
	w := k.wrapped.Load()
	if w == nil {
		return "", ""
	}
	return w.URL, w.encodeForBackup()
}

func (k *Key) open(ctx context.Context, uri string, fresh bool) error {
	own := k.dir.File(keyFile)
	content, err := readRegular(own)
	switch {
	case crypto.IsKEKText(content) && !strings.HasPrefix(content, clearHead):
		return k.openWrapped(ctx, content, uri)
	case !kms.IsURL(uri):
		return k.openFile(ctx, uri, fresh)
	case err == nil:
		return fmt.Errorf("%s is not wrapped by a service: start without --key; `sallyport keys rewrap` then moves it to %s", own, uri)
	case !errors.Is(err, fs.ErrNotExist):
		return fmt.Errorf("read the wrapped key: %w", err)
	case !fresh:
		return fmt.Errorf("there is no wrapped key at %s: if the key is in a file, as after `sallyport keys rewrap FILE`, give that file "+
			"as --key; otherwise restore the wrapped key from a copy", own)
	}
	k.kek, err = crypto.NewKEK()
	if err != nil {
		return err
	}
	w, err := wrap(ctx, k.kek, uri)
	if err != nil {
		return err
	}
	k.status.Store(&serviceStatus{url: uri})
	return k.store(w)
}

func (k *Key) openWrapped(ctx context.Context, content, uri string) error {
	w, err := ParseWrapped(content)
	if err != nil {
		return fmt.Errorf("%s: %w", k.dir.File(keyFile), err)
	}
	u, err := w.unwrapOwn(ctx, uri)
	if err != nil {
		return err
	}
	k.kek = u.kek
	k.wrapped.Store(w)
	k.status.Store(&serviceStatus{url: uri, aliasMoved: u.aliasMoved})
	if w.ARN == "" && u.arn != "" { // version 0.1.0 did not record it
		w.ARN = u.arn
		if err := k.store(w); err != nil {
			k.log.Warn("the ARN of the KMS key could not be recorded: do not move its alias", "error", err)
		}
	}
	if err := k.removeClear(); err != nil {
		k.log.Warn("a clear copy of the key-encryption key is left: delete it", "error", err)
	}
	return nil
}

func (k *Key) openFile(ctx context.Context, uri string, fresh bool) (err error) {
	k.path, err = crypto.KEKPath(uri)
	if err != nil {
		return err
	}
	k.kek, err = crypto.OpenKEK(ctx, uri)
	if !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if !fresh {
		return fmt.Errorf("the key-encryption key %s is gone: bring it back from where you keep a copy, nothing opens without it; "+
			"after `sallyport keys rewrap`, give the new place as --key: %w", uri, err)
	}
	k.kek, err = crypto.NewKEK()
	if err != nil {
		return err
	}
	if err := k.kek.CreateFile(k.path); err != nil {
		return fmt.Errorf("create the key-encryption key: %w", err)
	}
	return nil
}

func (k *Key) store(w *Wrapped) error {
	if err := k.dir.WriteFile(keyFile, []byte(w.encode())); err != nil {
		return err
	}
	k.path = ""
	k.wrapped.Store(w)
	return nil
}

// readRegular reads a small text file without the blanks around it, and does not block on a FIFO.
func readRegular(path string) (string, error) {
	const maxBytes = 64 << 10
	info, err := os.Stat(path)
	if err != nil || !info.Mode().IsRegular() || info.Size() > maxBytes {
		return "", cmp.Or(err, fmt.Errorf("%s is not a key file", path))
	}
	content, err := textfile.ReadFile(path, maxBytes)
	return textfile.TrimBlank(string(content)), err
}
