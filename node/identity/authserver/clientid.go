package authserver

import (
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"strings"

	"github.com/fxamacker/cbor/v2"

	"github.com/sallyport-gateway/sallyport/cluster/keyrings"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// The id of a registered client is clientIDPrefix, its metadata, a dot and a MAC. Rotating the keyrings reseals the key of the MAC without
// replacing it, so ids stay valid. The key proves only that an id came from the registration endpoint, and gives no access.
const (
	// clientIDPrefix has an underscore, which agent names cannot have, so a client id never equals an agent's name.
	clientIDPrefix = "client_"
	// maxClientIDBytes is what an Agent's spec.clients allows. It also leaves room in an authorization URL and in an access token.
	maxClientIDBytes = 1024
	clientIDMACBytes = 16
)

var errNotRegistered = errors.New("no client with this id is registered")

// clientMetadata is the content of a client id. Clients keep their ids for years, so the numbers of the fields must never change.
type clientMetadata struct {
	// Nonce gives each installation of an app its own id.
	Nonce        [8]byte            `cbor:"1,keyasint"`
	Name         string             `cbor:"2,keyasint,omitempty"`
	URI          string             `cbor:"3,keyasint,omitempty"`
	RedirectURIs []string           `cbor:"4,keyasint"`
	Auth         raftfsm.ClientAuth `cbor:"5,keyasint"`
	SecretHash   []byte             `cbor:"6,keyasint,omitempty"`
}

func (m clientMetadata) record(id string) *raftfsm.Client {
	return &raftfsm.Client{ID: id, Name: m.Name, URI: m.URI, RedirectURIs: m.RedirectURIs, Auth: m.Auth, SecretHash: m.SecretHash}
}

// encodeClientID returns a new client id that carries m.
func encodeClientID(key crypto.Secret, m clientMetadata) (string, error) {
	_, _ = rand.Read(m.Nonce[:]) // crypto/rand never fails
	data, err := cbor.Marshal(m)
	if err != nil {
		return "", fmt.Errorf("encode a client id: %w", err)
	}
	content := clientIDPrefix + base64.RawURLEncoding.EncodeToString(data)
	return content + "." + clientIDMAC(key, content), nil
}

// decodeClientID returns the metadata in a client id, or errNotRegistered if the id was not made with key.
func decodeClientID(key crypto.Secret, id string) (clientMetadata, error) {
	content, mac, _ := strings.Cut(id, ".")
	// Compare the text, because base64 has several spellings of the same bytes, and each would be another client.
	if !hmac.Equal([]byte(mac), []byte(clientIDMAC(key, content))) {
		return clientMetadata{}, errNotRegistered
	}
	data, err := base64.RawURLEncoding.DecodeString(strings.TrimPrefix(content, clientIDPrefix))
	if err != nil {
		return clientMetadata{}, fmt.Errorf("decode a client id: %w", err)
	}
	var m clientMetadata
	if err := cbor.Unmarshal(data, &m); err != nil {
		return clientMetadata{}, fmt.Errorf("decode a client id: %w", err)
	}
	return m, nil
}

// shortClientID returns the name of a client in a compact access token. The MAC of an id that carries metadata identifies the client too.
func shortClientID(id string) string {
	if _, mac, ok := strings.Cut(id, "."); ok && strings.HasPrefix(id, clientIDPrefix) {
		return clientIDPrefix + mac
	}
	return id
}

func clientIDMAC(key crypto.Secret, content string) string {
	mac := hmac.New(sha256.New, key.Expose())
	mac.Write([]byte(content))
	return base64.RawURLEncoding.EncodeToString(mac.Sum(nil)[:clientIDMACBytes])
}

// openClientID returns the registration that a client id carries. Such ids do not expire, because few clients register again when the
// authorization endpoint refuses theirs. Disabling registration refuses them all.
func (s *Server) openClientID(view raftfsm.View, id string) (*raftfsm.Client, error) {
	stored, ok := view.Secret(raftfsm.ClientIDKeySecret)
	if !ok || !allowsRegistration(view) || !strings.HasPrefix(id, clientIDPrefix) || len(id) > maxClientIDBytes {
		return nil, errNotRegistered
	}
	key, err := s.openClientIDKey(stored)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", errUnavailable, err)
	}
	m, err := decodeClientID(key, id)
	if err != nil {
		return nil, err
	}
	return m.record(id), nil
}

func (s *Server) openClientIDKey(stored *raftfsm.Secret) (crypto.Secret, error) {
	key, err := s.conf.Control.Open(stored.Sealed, keyrings.SecretBinding(stored.ID, stored.Generation))
	if err != nil {
		return crypto.Secret{}, fmt.Errorf("open the key for client ids: %w", err)
	}
	return key, nil
}

// ensureClientIDKey returns the key for client ids, and creates it at the cluster's first registration.
func (s *Server) ensureClientIDKey(ctx context.Context) (crypto.Secret, error) {
	if stored, ok := s.store.Read().Secret(raftfsm.ClientIDKeySecret); ok {
		return s.openClientIDKey(stored)
	}
	key := crypto.SecretString(randomText())
	sealed, err := s.conf.Control.Seal(key, keyrings.SecretBinding(raftfsm.ClientIDKeySecret, 1))
	if err != nil {
		return crypto.Secret{}, fmt.Errorf("seal the key for client ids: %w", err)
	}
	_, err = s.store.Apply(ctx, &raftfsm.PutClientIDKey{Sealed: sealed})
	switch {
	case errors.Is(err, raftfsm.ErrExists): // a concurrent registration was first
		return s.ensureClientIDKey(ctx)
	case err != nil:
		return crypto.Secret{}, fmt.Errorf("store the key for client ids: %w", err)
	}
	return key, nil
}
