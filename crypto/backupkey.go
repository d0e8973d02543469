package crypto

import (
	"crypto/hmac"
	"crypto/hpke"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
)

const (
	backupSeedContext  = "sallyport backup seed v1"
	backupProofContext = "sallyport backup proof v1"
	backupWrapContext  = "sallyport archive key to voter v1"
)

// ErrNoProof means that an archive's key was wrapped by someone who knew only the public half of a BackupRecipient.
var ErrNoProof = errors.New("the key was not wrapped by a voter of the cluster")

// BackupRecipient lets any voter wrap an archive's key for another voter's key-encryption key, even while that voter is down. It opens
// nothing, so it need not change when a voter that knew it is removed.
type BackupRecipient struct {
	PublicKey []byte // for HPKE, as in WrapKey
	// Proof is known only to voters, and is wrapped along with the key. Without it, anyone who has read PublicKey could assemble an archive
	// that opens with the operator's key.
	Proof Secret
}

// BackupRecipient derives the recipient for the archives of one cluster.
func (k *KEK) BackupRecipient(cluster string) (BackupRecipient, error) {
	key, proof, err := k.deriveBackupKey(cluster)
	if err != nil {
		return BackupRecipient{}, err
	}
	return BackupRecipient{PublicKey: key.Public(), Proof: proof}, nil
}

func (k *KEK) deriveBackupKey(cluster string) (key *WrapKey, proof Secret, err error) {
	derive := func(purpose string) Secret {
		mac := hmac.New(sha256.New, k.key.Expose())
		mac.Write(signedFields(purpose, []byte(cluster)))
		return ownSecret(mac.Sum(nil))
	}
	key, err = LoadWrapKey(derive(backupSeedContext))
	return key, derive(backupProofContext), err
}

// Wrap encrypts the key of an archive for the recipient. The result is safe to store anywhere.
func (r BackupRecipient) Wrap(archiveKey *KEK) ([]byte, error) {
	public, err := hpke.MLKEM768X25519().NewPublicKey(r.PublicKey)
	if err != nil {
		return nil, fmt.Errorf("wrap the archive's key: invalid HPKE key: %w", err)
	}
	plain := slices.Concat(archiveKey.key.Expose(), r.Proof.Expose())
	return hpke.Seal(public, hpke.HKDFSHA256(), hpke.AES256GCM(), []byte(backupWrapContext), plain)
}

// UnwrapArchiveKey decrypts the output of BackupRecipient.Wrap. The error wraps ErrDamagedKeyring or ErrNoProof.
func (k *KEK) UnwrapArchiveKey(cluster string, wrapped []byte) (*KEK, error) {
	key, proof, err := k.deriveBackupKey(cluster)
	if err != nil {
		return nil, err
	}
	plain, err := hpke.Open(key.private(), hpke.HKDFSHA256(), hpke.AES256GCM(), []byte(backupWrapContext), wrapped)
	if err != nil || len(plain) < kekSize {
		return nil, fmt.Errorf("unwrap the archive's key: %w", ErrDamagedKeyring)
	}
	if !hmac.Equal(plain[kekSize:], proof.Expose()) {
		return nil, ErrNoProof
	}
	return newKEK(plain[:kekSize])
}
