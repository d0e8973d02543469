package raftfsm

import (
	"iter"
	"strconv"

	"github.com/sallyport-gateway/sallyport/raftfsm/internal/store"
)

// Secret is a value that only voters can decrypt. It is sealed with the control keyring and bound to SecretKind, ID and Generation.
type Secret struct {
	ID         string `cbor:"1,keyasint"`
	Generation uint64 `cbor:"2,keyasint"`
	Sealed     []byte `cbor:"3,keyasint"`
	// ModifyIndex is the log index at which the value was set. Resealing does not change it. See also outsideLog.
	ModifyIndex uint64 `cbor:"4,keyasint,omitempty"`
}

// SecretKind is the record kind to which every sealed Secret is bound.
const SecretKind = "secret"

// ApprovalWebhookSecret is the id of the URL to which requests for approval are announced.
const ApprovalWebhookSecret = "webhook/approvals"

// IdentityProviderSecret is the id of the client secret of an identity provider.
func IdentityProviderSecret(name string) string { return "idp/" + name }

// RegistrationSecret is the id of the client secret that a registration came with.
func RegistrationSecret(issuer string) string { return "registration/" + issuer }

// FlowSecret is the id of the PKCE verifier and nonce that a flow keeps for its callback.
func FlowSecret(id string) string { return "flow/" + id }

// SessionSecret is the id of a session's ID token, which is sent to the identity provider at logout.
func SessionSecret(id string) string { return "session/" + id }

// RefreshSecret is the id of the refresh token of one generation of a credential.
func RefreshSecret(credential string, generation uint64) string {
	return "refresh/" + credential + "/" + strconv.FormatUint(generation, 10)
}

// StrayToken is the id of a token that arrived for a credential but was not stored in it, and is kept only to be revoked.
func StrayToken(credential, attempt string) string {
	return "refresh/" + credential + "/stray-" + attempt
}

// IdentitySecret is the id of the tokens of one generation of an identity credential.
func IdentitySecret(credential string, generation uint64) string {
	return "identity/" + credential + "/" + strconv.FormatUint(generation, 10)
}

// putSecret stores a secret under the control keyring.
func putSecret(tx *txn, id string, generation uint64, sealed []byte) error {
	if len(sealed) == 0 || len(sealed) > maxSecretBytes || generation == 0 {
		return ErrInvalid
	}
	if err := checkSealingKey(tx, KeyringControl, sealed); err != nil {
		return err
	}
	put(tx, tableSecrets, &Secret{ID: id, Generation: generation, Sealed: sealed, ModifyIndex: tx.index})
	return nil
}

// maxSecretBytes limits the size of a sealed secret. Real authorization servers issue tokens of up to 16 KiB.
const maxSecretBytes = 64 << 10

func deleteSecret(tx *txn, id string) {
	s, ok := store.Get(tx.db, tableSecrets, id)
	if !ok {
		return
	}
	remove(tx, tableSecrets, s)
}

// Secret finds a secret by id.
func (v View) Secret(id string) (*Secret, bool) { return store.Get(v.db, tableSecrets, id) }

// Secrets lists all secrets by id.
func (v View) Secrets() iter.Seq[*Secret] { return store.All(v.db, tableSecrets) }

// keepSecret copies a secret from the current state, if it exists.
func (m *merge) keepSecret(id string) {
	if s, ok := m.current.Secret(id); ok {
		put(m.tx, tableSecrets, s)
	}
}

// secret restores the secret of an archived record. Generation 0 means that there is none. The result is false if the secret is lost.
func (m *merge) secret(id string, generation uint64) (bool, error) {
	return m.secretAs(id, id, generation)
}

// secretAs is like secret, but stores the secret under newID.
func (m *merge) secretAs(newID, id string, generation uint64) (bool, error) {
	if generation == 0 {
		return true, nil
	}
	s, ok := m.archive.Secret(id)
	if !ok || s.Generation != generation {
		return false, nil
	}
	value := SealedValue{
		Place: SealedSecret, Keyring: KeyringControl, Binding: Binding{SecretKind, id, generation}, Sealed: s.Sealed, NewID: newID,
	}
	sealed, err := m.resealValue(value)
	if err != nil || len(sealed) == 0 {
		return false, err
	}
	put(m.tx, tableSecrets, &Secret{ID: newID, Generation: generation, Sealed: sealed, ModifyIndex: m.tx.index})
	return true, nil
}
