package kms

import (
	"context"
	"encoding/base64"
	"errors"
	"net/http"
	"net/url"
	"regexp"

	"golang.org/x/oauth2"
	"golang.org/x/oauth2/google"

	"github.com/sallyport-gateway/sallyport/crypto"
)

var gcpName = regexp.MustCompile(`^projects/\w[\w.:-]*/locations/[\w-]+/keyRings/[\w-]+/cryptoKeys/[\w-]+$`)

type gcpKey struct {
	name string
	aad  []byte
	http *http.Client
}

// gcpMessage has the fields of the requests and responses of cryptoKeys.encrypt and cryptoKeys.decrypt.
type gcpMessage struct {
	Plaintext  []byte `json:"plaintext,omitempty"`
	Ciphertext []byte `json:"ciphertext,omitempty"`
	AAD        []byte `json:"additionalAuthenticatedData,omitempty"`
}

func parseGCP(name string, query url.Values, client *http.Client) (driver, error) {
	const aadParameter = "additional_authenticated_data"
	if !gcpName.MatchString(name) {
		return nil, errors.New("write gcpkms://projects/PROJECT/locations/LOCATION/keyRings/RING/cryptoKeys/KEY")
	}
	aad, err := base64.URLEncoding.DecodeString(query.Get(aadParameter))
	if err != nil {
		return nil, errors.New("write " + aadParameter + " in base64url with padding")
	}
	return gcpKey{name, aad, client}, onlyParameters(query, aadParameter)
}

func (k gcpKey) call(ctx context.Context, operation string, in gcpMessage) (out gcpMessage, err error) {
	source, err := google.DefaultTokenSource(context.WithValue(ctx, oauth2.HTTPClient, k.http), "https://www.googleapis.com/auth/cloudkms")
	if err != nil {
		// The error is permanent: Google's library decides once per process whether there is a metadata server, so only a restart can find one
		// later.
		return out, permanentError{err}
	}
	token, err := source.Token()
	if err != nil {
		return out, err
	}
	err = postJSON(ctx, k.http, "https://cloudkms.googleapis.com/v1/"+k.name+":"+operation, crypto.SecretString(token.AccessToken), in, &out)
	return out, err
}

func (k gcpKey) Encrypt(ctx context.Context, plaintext crypto.Secret) ([]byte, error) {
	out, err := k.call(ctx, "encrypt", gcpMessage{Plaintext: plaintext.Expose(), AAD: k.aad})
	return out.Ciphertext, err
}

func (k gcpKey) Decrypt(ctx context.Context, ciphertext []byte) (crypto.Secret, error) {
	out, err := k.call(ctx, "decrypt", gcpMessage{Ciphertext: ciphertext, AAD: k.aad})
	return crypto.NewSecret(out.Plaintext), err
}
