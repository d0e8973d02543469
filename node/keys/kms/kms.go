// Package kms encrypts small secrets with a key in AWS KMS, Google Cloud KMS, Azure Key Vault or a Vault transit engine. Keys are
// named by the URLs of gocloud.dev/secrets. Its drivers are not used because they link the vendors' full SDKs.
package kms

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/node/keys/vault"
	"github.com/sallyport-gateway/sallyport/raftfsm"
	"github.com/sallyport-gateway/sallyport/transport"
)

// callTimeout bounds one operation, including the search for credentials.
const callTimeout = 20 * time.Second

type driver interface {
	Encrypt(ctx context.Context, plaintext crypto.Secret) ([]byte, error)
	Decrypt(ctx context.Context, ciphertext []byte) (crypto.Secret, error)
}

// Key is a key in a key management service.
type Key struct {
	url    string
	driver driver
}

// IsURL reports whether text is a service URL of any scheme, rather than a path or a file: URI.
func IsURL(text string) bool {
	scheme, _, ok := strings.Cut(text, "://")
	return ok && !strings.Contains(scheme, "/") && !strings.EqualFold(scheme, "file")
}

// Parse checks a URL. It neither looks for credentials nor contacts the service.
func Parse(text string) (*Key, error) {
	return parse(text, &http.Transport{
		Proxy: http.ProxyFromEnvironment, OnProxyConnectResponse: transport.CheckProxyResponse, DisableKeepAlives: true,
	})
}

func parse(text string, network http.RoundTripper) (*Key, error) {
	u, err := url.Parse(text)
	hasScheme := err == nil && strings.HasPrefix(text, u.Scheme+"://")
	if !hasScheme || u.User != nil || u.Fragment != "" || len(text) > 2048 {
		return nil, errors.New("the key's URL is malformed: write SCHEME://KEY without credentials, and an ARN as awskms:///ARN")
	}
	query, err := url.ParseQuery(u.RawQuery)
	if err != nil {
		return nil, fmt.Errorf("key %s: %w", text, err)
	}
	stay := func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	client := &http.Client{Transport: network, Timeout: callTimeout, CheckRedirect: stay}
	k, name := &Key{url: text}, strings.Trim(u.Host+u.Path, "/")
	switch u.Scheme {
	case "awskms":
		k.driver, err = parseAWS(name, query)
	case "gcpkms":
		k.driver, err = parseGCP(name, query, client)
	case "azurekeyvault":
		k.driver, err = parseAzure(name, query, client)
	case "hashivault":
		k.driver, err = parseTransit(name, query)
	default:
		err = errors.New("the scheme is not supported: use a file, awskms://, gcpkms://, azurekeyvault:// or hashivault://")
	}
	if err != nil {
		return nil, fmt.Errorf("key %s: %w", text, err)
	}
	return k, nil
}

func parseTransit(name string, query url.Values) (driver, error) {
	t := vault.Transit{Client: vault.New(os.Getenv), Mount: cmp.Or(query.Get("engine"), "transit"), Key: name}
	if !raftfsm.ValidVaultPath(t.Mount+"/encrypt/"+name) || strings.Contains(name, "/") {
		return nil, errors.New("write hashivault://KEY or hashivault://KEY?engine=MOUNT")
	}
	return t, cmp.Or(onlyParameters(query, "engine"), t.Client.Err())
}

func onlyParameters(query url.Values, known ...string) error {
	for name := range query {
		if !slices.Contains(known, name) {
			return fmt.Errorf("the parameter %q is not supported: use %s", name, strings.Join(known, ", "))
		}
	}
	return nil
}

// Encrypt encrypts a secret of at most 190 bytes, which is what RSA-OAEP-256 takes with a key of 2048 bits.
func (k *Key) Encrypt(ctx context.Context, plaintext crypto.Secret) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	ciphertext, err := k.driver.Encrypt(ctx, plaintext)
	return ciphertext, k.failure("encrypt", err)
}

// Decrypted is the result of Decrypt.
type Decrypted struct {
	Plaintext crypto.Secret
	// ARN names the key that decrypted, if the URL names it by an AWS alias.
	ARN string
	// AliasMoved is true if only the recorded ARN worked, and no longer the alias.
	AliasMoved bool
}

// Decrypt is the reverse of Encrypt. recordedARN is the ARN from an earlier result, or empty. It is used if the alias fails, so it must
// come from a trusted place.
func (k *Key) Decrypt(ctx context.Context, ciphertext []byte, recordedARN string) (d Decrypted, err error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	if aws, ok := k.driver.(awsKey); ok && aws.isAlias() {
		d, err = aws.decryptByAlias(ctx, ciphertext, recordedARN)
	} else {
		d.Plaintext, err = k.driver.Decrypt(ctx, ciphertext)
	}
	return d, k.failure("decrypt", err)
}
