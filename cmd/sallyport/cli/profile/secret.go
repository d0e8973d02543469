package profile

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	zalando "github.com/zalando/go-keyring"

	"github.com/sallyport-gateway/sallyport/crypto"
)

// The values by which the profile file records where a secret is stored.
const (
	inKeyring = "keyring"
	inFile    = "file"
)

const (
	keyringService = "sallyport"

	// keyringTimeout limits one keyring operation, which may prompt the user to unlock the keyring.
	keyringTimeout = time.Minute
)

// keyring is the operating system's secret store.
type keyring interface {
	Set(service, user, secret string) error
	Get(service, user string) (string, error)
	Delete(service, user string) error
}

// slot identifies one secret. It determines both the keyring entry and the fallback file name.
type slot struct {
	kind   string // gateway, admin or sign-in
	target string // the origin or URL that the secret is for
}

func (s slot) user() string { return s.kind + " token for " + s.target }

func (s slot) file() string { return filepath.Join("tokens", s.kind+"_"+fileStem(s.target)) }

// storeSecret stores a secret in the OS keyring, or in a file if the keyring fails. place names that choice for the profile file, and where
// describes it to the user.
func (p Profile) storeSecret(s slot, secret crypto.Secret) (place, where string, err error) {
	path := filepath.Join(p.dir, s.file())
	if ringErr := withKeyringTimeout(func() error { return p.ring.Set(keyringService, s.user(), secret.ExposeString()) }); ringErr != nil {
		if err := p.write(s.file(), secret.Expose()); err != nil {
			return "", "", fmt.Errorf("save the token for %s: %w", s.target, err)
		}
		return inFile, fmt.Sprintf("%s, because the keyring of the operating system cannot be used (%v)", path, ringErr), nil
	}
	if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return "", "", fmt.Errorf("remove the old token for %s: %w; delete the file yourself", s.target, err)
	}
	return inKeyring, "the keyring of the operating system", nil
}

// loadSecret reads a secret from the OS keyring or from a file, as place says. It returns an empty secret if place is empty.
func (p Profile) loadSecret(s slot, place string) (crypto.Secret, error) {
	switch place {
	case "":
		return crypto.Secret{}, nil
	case inKeyring:
		return p.fromKeyring(s)
	case inFile:
		return p.fromFile(s)
	default:
		return crypto.Secret{}, fmt.Errorf("the profile %s says that the token for %s is kept in %q; it can be %q or %q",
			filepath.Join(p.dir, fileName), s.target, place, inKeyring, inFile)
	}
}

// deleteSecret removes a secret from the OS keyring or from its file, as place says.
func (p Profile) deleteSecret(s slot, place string) (err error) {
	if place == inKeyring {
		err = withKeyringTimeout(func() error { return p.ring.Delete(keyringService, s.user()) })
	} else {
		err = os.Remove(filepath.Join(p.dir, s.file()))
	}
	if err != nil {
		return fmt.Errorf("remove the token for %s from the %s: %w", s.target, place, err)
	}
	return nil
}

func (p Profile) fromKeyring(s slot) (crypto.Secret, error) {
	var text string
	err := withKeyringTimeout(func() (err error) {
		text, err = p.ring.Get(keyringService, s.user())
		return err
	})
	if err != nil {
		return crypto.Secret{}, fmt.Errorf("get the token for %s from the keyring of the operating system: %w; "+
			"unlock the keyring, save the token again, or set SALLYPORT_TOKEN", s.target, err)
	}
	return crypto.SecretString(text), nil
}

func (p Profile) fromFile(s slot) (crypto.Secret, error) {
	content, err := readFile(filepath.Join(p.dir, s.file()), maxToken, ownerOnly)
	if err != nil {
		return crypto.Secret{}, fmt.Errorf("read the token for %s: %w", s.target, err)
	}
	return crypto.NewSecret(bytes.TrimSpace(content)), nil
}

// withKeyringTimeout runs a keyring operation with a timeout. An operation that times out keeps running, and its result is ignored.
func withKeyringTimeout(use func() error) error {
	done := make(chan error, 1)
	go func() { done <- use() }()
	select {
	case err := <-done:
		return err
	case <-time.After(keyringTimeout):
		return fmt.Errorf("no response within %v", keyringTimeout)
	}
}

// osKeyring implements keyring with the real keyring of the operating system.
type osKeyring struct{}

func (osKeyring) Set(service, user, secret string) error { return zalando.Set(service, user, secret) }

func (osKeyring) Get(service, user string) (string, error) { return zalando.Get(service, user) }

func (osKeyring) Delete(service, user string) error { return zalando.Delete(service, user) }
