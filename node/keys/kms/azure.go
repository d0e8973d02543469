package kms

import (
	"cmp"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"path"
	"regexp"
	"strings"

	"github.com/Azure/azure-sdk-for-go/sdk/azcore/policy"
	"github.com/Azure/azure-sdk-for-go/sdk/azidentity"

	"github.com/sallyport-gateway/sallyport/crypto"
)

var (
	azureName = regexp.MustCompile(`^([\w-]+\.((?:vault|managedhsm)\.[a-z0-9.-]+)/keys/[\w-]+)(?:/(\w+))?$`)
	// Azure's ciphertext does not name the version of the key, and only that version decrypts it. Ours is VERSION:VALUE, so that it
	// survives a rotation in the vault.
	azureCiphertext = regexp.MustCompile(`^(\w+):([\w=-]+)$`)
)

type azureKey struct {
	name, version, algorithm string
	// scope is derived from the vault's domain, so that every Azure cloud works and no host gets a token for another domain.
	scope string
	http  *http.Client
}

type azureResult struct {
	KeyID string `json:"kid"`
	Value string `json:"value"`
}

func parseAzure(name string, query url.Values, client *http.Client) (driver, error) {
	m := azureName.FindStringSubmatch(name)
	if m == nil {
		return nil, errors.New("write azurekeyvault://VAULT.vault.azure.net/keys/KEY, with /VERSION if you pin one")
	}
	algorithm := cmp.Or(query.Get("algorithm"), "RSA-OAEP-256")
	if algorithm != "RSA-OAEP-256" && algorithm != "RSA-OAEP" {
		return nil, errors.New("the algorithm is not supported: use RSA-OAEP-256 or RSA-OAEP")
	}
	k := azureKey{name: m[1], version: m[3], algorithm: algorithm, scope: "https://" + m[2] + "/.default", http: client}
	return k, onlyParameters(query, "algorithm")
}

func (k azureKey) call(ctx context.Context, operation, version, value string) (out azureResult, err error) {
	options := &azidentity.DefaultAzureCredentialOptions{ClientOptions: policy.ClientOptions{Transport: k.http}}
	credential, err := azidentity.NewDefaultAzureCredential(options)
	if err != nil {
		return out, permanentError{err}
	}
	token, err := credential.GetToken(ctx, policy.TokenRequestOptions{Scopes: []string{k.scope}})
	if err != nil && ctx.Err() == nil && !errors.As(err, new(*azidentity.AuthenticationFailedError)) {
		err = fmt.Errorf("%w: %w", errNoCredentials, err)
	}
	if err != nil {
		return out, err
	}
	address := "https://" + path.Join(k.name, version, operation) + "?api-version=7.5"
	err = postJSON(ctx, k.http, address, crypto.SecretString(token.Token), map[string]string{"alg": k.algorithm, "value": value}, &out)
	return out, err
}

func (k azureKey) Encrypt(ctx context.Context, plaintext crypto.Secret) ([]byte, error) {
	out, err := k.call(ctx, "encrypt", k.version, base64.RawURLEncoding.EncodeToString(plaintext.Expose()))
	if err != nil {
		return nil, err
	}
	return []byte(path.Base(out.KeyID) + ":" + out.Value), nil
}

func (k azureKey) Decrypt(ctx context.Context, ciphertext []byte) (crypto.Secret, error) {
	m := azureCiphertext.FindStringSubmatch(string(ciphertext))
	if m == nil {
		return crypto.Secret{}, permanentError{errors.New("the ciphertext was not produced by Azure Key Vault")}
	}
	out, err := k.call(ctx, "decrypt", m[1], m[2])
	if err != nil {
		return crypto.Secret{}, err
	}
	plaintext, err := base64.RawURLEncoding.DecodeString(strings.TrimRight(out.Value, "="))
	return crypto.NewSecret(plaintext), err
}
