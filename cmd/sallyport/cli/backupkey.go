package cli

import (
	"cmp"
	"context"
	"fmt"
	"io"

	cipher "filippo.io/age"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/node/admin"
	"github.com/sallyport-gateway/sallyport/node/keys/kms"
	"github.com/sallyport-gateway/sallyport/node/keys/nodekey"
)

// openKey loads the key-encryption key named by --key, or returns nil if the flag is not set. For a KMS URL, the service unwraps the copy
// of the key that is stored in the archive.
func (f *archive) openKey(ctx context.Context, identities []cipher.Identity) (*crypto.KEK, error) {
	switch {
	case kms.IsURL(f.key):
		return f.unwrapKey(ctx, identities)
	case f.keyFrom != "":
		return nil, usagef("--key-from needs the URL of a key management service as --key")
	case f.key == "":
		return nil, nil
	}
	return nodekey.OpenFile(ctx, f.key)
}

// unwrapKey tries the wrapped key of each voter, because voters may use different services, or different versions of a service's key.
func (f *archive) unwrapKey(ctx context.Context, identities []cipher.Identity) (*crypto.KEK, error) {
	candidates, err := f.wrappedKeys(identities)
	if err != nil {
		return nil, err
	}
	var firstErr error
	for _, wrapped := range candidates {
		kek, err := wrapped.Unwrap(ctx, f.key)
		if err == nil {
			return kek, nil
		}
		firstErr = cmp.Or(firstErr, err)
	}
	return nil, firstErr
}

// wrappedKeys returns the wrapped keys that open the archive, starting with those of the service in --key. It fails if there is none.
func (f *archive) wrappedKeys(identities []cipher.Identity) ([]*nodekey.Wrapped, error) {
	read := func(path string) (admin.BackupInspection, error) {
		return admin.VerifyBackup(func() (io.ReadCloser, error) { return openArchive(path, identities) }, nil)
	}
	target, err := read(f.path)
	source := target
	if err == nil && f.keyFrom != "" {
		source, err = read(f.keyFrom)
	}
	if err != nil {
		return nil, err
	}
	opens := map[string]bool{}
	for _, k := range target.OpeningKeys() {
		opens[k.KEK] = true
	}
	var named, others []*nodekey.Wrapped
	for _, k := range source.OpeningKeys() {
		if k.WrappedKEK == "" || !opens[k.KEK] {
			continue
		}
		wrapped, err := nodekey.ParseWrapped(k.WrappedKEK)
		switch {
		case err != nil:
			return nil, fmt.Errorf("%s: %w", cmp.Or(f.keyFrom, f.path), err)
		case wrapped.URL == f.key:
			named = append(named, wrapped)
		default:
			others = append(others, wrapped)
		}
	}
	if len(named)+len(others) == 0 {
		return nil, fmt.Errorf("%s has no wrapped copy of the key %s: give the key's file as --key, "+
			"or add --key-from with an archive that was made after `keys rewrap`", cmp.Or(f.keyFrom, f.path), target.DescribeKeys())
	}
	return append(named, others...), nil
}
