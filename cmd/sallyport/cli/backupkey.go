package cli

import (
	"cmp"
	"context"
	"fmt"
	"io"

	cipher "filippo.io/age"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/node/api"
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

func (f *archive) unwrapKey(ctx context.Context, identities []cipher.Identity) (*crypto.KEK, error) {
	path := cmp.Or(f.keyFrom, f.path)
	found, err := api.VerifyBackup(func() (io.ReadCloser, error) { return openArchive(path, identities) }, nil)
	if err != nil {
		return nil, err
	}
	if found.WrappedKEK == "" {
		return nil, fmt.Errorf("%s was made while the key of node %s was in a file: give that file as --key, "+
			"or add --key-from with an archive that the node made after `keys rewrap`", path, found.Node)
	}
	wrapped, err := nodekey.ParseWrapped(found.WrappedKEK)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return wrapped.Unwrap(ctx, f.key)
}
