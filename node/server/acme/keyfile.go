package acme

import (
	"crypto/tls"
	"encoding/json"
	"os"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/format"
)

const (
	keyFileName = "identity/acme"
	keyFileHead = "sallyport-acme-1\n"
)

// keyFile holds the node's TLS key and certificate in one file, so that a crash cannot separate them. Keys are encrypted with the node's
// key-encryption key.
type keyFile struct {
	Key   []byte   `json:"key,omitempty"`
	Chain [][]byte `json:"chain,omitempty"`
	// NextKey is the private key for the certificate being ordered. It is stored before the CSR is sent, so that the certificate is usable
	// after a restart.
	NextKey []byte `json:"nextKey,omitempty"`
}

func (m *Manager) load() error {
	path := m.Dir.File(keyFileName)
	data, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	if err := format.CheckHead(path, data, keyFileHead); err != nil {
		return err
	}
	var f keyFile
	if err := json.Unmarshal(data[len(keyFileHead):], &f); err != nil {
		return err
	}
	return m.store(f)
}

// store validates f, writes it to disk and starts serving its certificate.
func (m *Manager) store(f keyFile) error {
	key, err := m.openKey(f.Key)
	if err != nil {
		return err
	}
	next, err := m.openKey(f.NextKey)
	if err != nil {
		return err
	}
	var cert *tls.Certificate
	if key != nil {
		if cert, err = key.Certificate(f.Chain...); err != nil {
			return err
		}
	}
	data, err := json.Marshal(f)
	if err != nil {
		return err
	}
	if err := m.Dir.WriteFile(keyFileName, append([]byte(keyFileHead), data...)); err != nil {
		return err
	}
	m.file, m.nextKey = f, next
	m.current.Store(cert)
	return nil
}

func (m *Manager) openKey(sealed []byte) (*crypto.NodeKey, error) {
	if len(sealed) == 0 {
		return nil, nil
	}
	private, err := m.KEK.Open(keyFileName, sealed)
	if err != nil {
		return nil, err
	}
	return crypto.LoadNodeKey(private)
}

// newKey makes an ECDSA P-256 key in PKCS #8.
func newKey() (crypto.Secret, error) {
	key, err := crypto.NewNodeKey()
	if err != nil {
		return crypto.Secret{}, err
	}
	return key.Private()
}

func (m *Manager) makeNextKey() error {
	private, err := newKey()
	if err != nil {
		return err
	}
	f := m.file
	f.NextKey, err = m.KEK.Seal(keyFileName, private)
	if err != nil {
		return err
	}
	return m.store(f)
}
