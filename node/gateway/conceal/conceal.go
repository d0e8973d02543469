// Package conceal masks injected credentials in upstream responses. Without it, an upstream that echoes a request in a result or an error
// would reveal the credential to the agent.
package conceal

import (
	"bytes"
	"errors"
	"strings"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/internal/masking"
)

const minSecretLen = masking.MinLength

// Secrets finds a set of credentials in responses. It is safe for concurrent use, and a nil *Secrets masks nothing.
type Secrets struct {
	// search is wrapped in a function so that logging a Secrets with fmt cannot print the secrets. fmt prints the content of every other kind
	// of field.
	search func() *search
}

// New returns a Secrets that masks the credentials in the given header values, whatever their syntax. It returns nil if all are shorter
// than minSecretLen.
func New(headers ...crypto.Secret) *Secrets {
	var secrets [][]byte
	for _, header := range headers {
		secrets = append(secrets, secretsIn(header.Expose())...)
	}
	if len(secrets) == 0 {
		return nil
	}
	s := newSearch(secrets)
	return &Secrets{search: func() *search { return s }}
}

// Mask returns text with each secret overwritten by asterisks. The result is text itself if it has no secret, and otherwise a copy.
func (s *Secrets) Mask(text []byte) []byte {
	if s == nil {
		return text
	}
	found, _ := s.search().find(text, false)
	if len(found) == 0 {
		return text
	}
	text = bytes.Clone(text)
	for _, secret := range found {
		secret.overwrite(text)
	}
	return text
}

// HasMask reports whether text has a run of asterisks such as Mask leaves.
func HasMask(text string) bool {
	// The first test spares an allocation for each tool of each list.
	return strings.Contains(text, "*") && strings.Contains(text, strings.Repeat("*", minSecretLen))
}

// InError returns err, or a masked replacement if its text contains a secret. HTTP libraries quote the bytes that they cannot parse. The
// replacement does not wrap err, so that no caller can unwrap it and print the secret.
func (s *Secrets) InError(err error) error {
	if s == nil || err == nil {
		return err
	}
	text := []byte(err.Error())
	if masked := s.Mask(text); !bytes.Equal(masked, text) {
		return errors.New(string(masked))
	}
	return err
}
