package nodekey

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/format"
	"github.com/sallyport-gateway/sallyport/node/keys/kms"
)

// The key file has format 1 if the key is unencrypted, and format 2 if a key management service has encrypted it. Both use the same file
// name, so that one rename switches between them and older versions refuse format 2 as too new.
const (
	clearHead   = "sallyport-kek-v1:"
	wrappedHead = "sallyport-kek-v2:"
)

// Wrapped is a key-encryption key that a key management service has encrypted. It is not secret.
type Wrapped struct {
	// URL is used only in messages. The service to contact must come from the operator, because a forged file or archive could name any.
	URL        string `json:"url"`
	ID         string `json:"id"`
	Ciphertext []byte `json:"ciphertext"`
	// ARN is the AWS key that encrypted, if URL names an alias. With it the node still starts after the alias has moved to another key.
	ARN string `json:"arn,omitempty"`
	// Replaces is the path of the old, unencrypted key file, as long as that still has to be deleted.
	Replaces string `json:"replaces,omitempty"`
}

// ParseWrapped parses a key file whose key a key management service has encrypted.
func ParseWrapped(text string) (*Wrapped, error) {
	if err := format.CheckHead("the key", []byte(text), wrappedHead); err != nil {
		return nil, err
	}
	w := new(Wrapped)
	if json.Unmarshal([]byte(text[len(wrappedHead):]), w) != nil || !kms.IsURL(w.URL) || w.ID == "" || len(w.Ciphertext) == 0 {
		return nil, errors.New("the wrapped key is corrupt: restore it from a copy, or from wrappedKEK in a backup that this node made")
	}
	return w, nil
}

func (w Wrapped) encode() string {
	body, _ := json.Marshal(w) // cannot fail: w has only strings and bytes
	return wrappedHead + string(body) + "\n"
}

// encodeForBackup leaves out the path on this machine.
func (w Wrapped) encodeForBackup() string {
	w.Replaces = ""
	return w.encode()
}

// wrap has the key management service at url encrypt the key, and checks that it also decrypts. With permission only to encrypt, the key
// would be lost at the next start.
func wrap(ctx context.Context, kek *crypto.KEK, url string) (*Wrapped, error) {
	service, err := kms.Parse(url)
	if err != nil {
		return nil, err
	}
	w := &Wrapped{URL: url, ID: kek.ID()}
	w.Ciphertext, err = service.Encrypt(ctx, kek.Export())
	if err != nil {
		return nil, err
	}
	unwrapped, err := w.unwrap(ctx, url, "")
	w.ARN = unwrapped.arn
	return w, err
}

// Unwrap has the service at url decrypt the key of a backup. The URL may differ from the recorded one, as for a replica in another region.
// The recorded ARN is only suggested, because a forged archive could name a key of its forger.
func (w Wrapped) Unwrap(ctx context.Context, url string) (*crypto.KEK, error) {
	u, err := w.unwrap(ctx, url, "")
	if err != nil && w.ARN != "" && !errors.Is(err, kms.ErrUnavailable) {
		return nil, fmt.Errorf("%w; if the alias has moved and the key %q is yours, name it in --key as awskms:///ARN", err, w.ARN)
	}
	return u.kek, err
}

// unwrapOwn is like Unwrap for the node's own key file, whose ARN is trusted as long as url names the same alias.
func (w Wrapped) unwrapOwn(ctx context.Context, url string) (unwrapped, error) {
	given, _, _ := strings.Cut(url, "?")
	if recorded, _, _ := strings.Cut(w.URL, "?"); given != recorded {
		return w.unwrap(ctx, url, "")
	}
	return w.unwrap(ctx, url, w.ARN)
}

// unwrapped is a decrypted key, with the fields of kms.Decrypted.
type unwrapped struct {
	kek        *crypto.KEK
	arn        string
	aliasMoved bool
}

func (w Wrapped) unwrap(ctx context.Context, url, arn string) (unwrapped, error) {
	advice := fmt.Sprintf("the key-encryption key is wrapped by %q: give that as --key, not %s", w.URL, url)
	if scheme, _, _ := strings.Cut(w.URL, "://"); !strings.HasPrefix(url, scheme+"://") {
		return unwrapped{}, errors.New(advice)
	}
	service, err := kms.Parse(url)
	if err != nil {
		return unwrapped{}, err
	}
	d, err := service.Decrypt(ctx, w.Ciphertext, arn)
	if err != nil && url != w.URL {
		return unwrapped{}, fmt.Errorf("%s (%w)", advice, err)
	}
	if err != nil {
		return unwrapped{}, err
	}
	kek, err := crypto.ImportKEK(d.Plaintext)
	if err != nil || kek.ID() != w.ID {
		return unwrapped{}, fmt.Errorf("%s did not return the key-encryption key %q: check the URL, or restore the wrapped key from a copy",
			url, w.ID)
	}
	return unwrapped{kek, d.ARN, d.AliasMoved}, nil
}
