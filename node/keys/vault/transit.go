package vault

import (
	"context"
	"encoding/base64"

	"github.com/sallyport-gateway/sallyport/crypto"
)

// Transit is a key in Vault's transit secrets engine, which encrypts and decrypts without revealing the key.
type Transit struct {
	Client     *Client
	Mount, Key string
}

// Encrypt encrypts with the latest version of the key.
func (t Transit) Encrypt(ctx context.Context, plaintext crypto.Secret) ([]byte, error) {
	r, err := t.Client.call(ctx, t.Mount+"/encrypt/"+t.Key, map[string]any{"plaintext": plaintext.Expose()})
	ciphertext, _ := r.Data["ciphertext"].(string)
	return []byte(ciphertext), err
}

// Decrypt is the reverse of Encrypt.
func (t Transit) Decrypt(ctx context.Context, ciphertext []byte) (crypto.Secret, error) {
	r, err := t.Client.call(ctx, t.Mount+"/decrypt/"+t.Key, map[string]any{"ciphertext": string(ciphertext)})
	if err != nil {
		return crypto.Secret{}, err
	}
	encoded, _ := r.Data["plaintext"].(string)
	plaintext, err := base64.StdEncoding.DecodeString(encoded)
	return crypto.NewSecret(plaintext), err
}
