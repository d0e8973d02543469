package admin

import (
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/cluster/backup"
	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/node/admin/convert"
)

// BackupInspection is the result of examining an archive offline.
type BackupInspection struct {
	wire.BackupMeta
	// Authentic is true if the archive was created by a holder of its keys. This can be checked only with a key-encryption key.
	Authentic bool `json:"authentic"`
	// Values is the result of decrypting every sealed value, or nil if no key was given.
	Values *backup.Values `json:"values,omitempty"`

	archive *backup.Archive
	keys    backup.Keys
}

// VerifyBackup reads a whole archive and verifies its checksums. If kek is not nil, it also verifies the archive's authenticity.
func VerifyBackup(source wire.BackupSource, kek *crypto.KEK) (BackupInspection, error) {
	var out BackupInspection
	from, err := source()
	if err != nil {
		return out, err
	}
	defer from.Close()
	out.archive, err = backup.Verify(from)
	if err != nil {
		return out, err
	}
	out.BackupMeta = convert.BackupMeta(out.archive.Meta)
	if kek == nil {
		return out, nil
	}
	out.keys, err = out.archive.Unwrap(kek)
	if err != nil {
		return out, err
	}
	if err := out.archive.Authenticate(out.keys); err != nil {
		return out, err
	}
	out.Authentic = true
	return out, nil
}

// InspectBackup runs VerifyBackup and, if kek is not nil, test-decrypts every sealed value.
func InspectBackup(source wire.BackupSource, kek *crypto.KEK) (BackupInspection, error) {
	out, err := VerifyBackup(source, kek)
	if err != nil || kek == nil {
		return out, err
	}
	from, err := source()
	if err != nil {
		return out, err
	}
	defer from.Close()
	state, err := out.archive.Load(from)
	if err != nil {
		return out, err
	}
	values, err := out.keys.OpenAll(state.Read())
	out.Values = &values
	return out, err
}

// KeyringsFor encrypts the archive's keyrings for the node that will restore it. The archive must have been verified with a key.
func (i BackupInspection) KeyringsFor(t wire.RestoreTarget) (map[string][]byte, error) {
	return i.keys.WrapTo(t.WrapKey, t.Leader)
}
