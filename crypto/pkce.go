package crypto

import (
	"crypto/sha256"
	"encoding/base64"
)

// PKCEChallenge returns the S256 challenge of a PKCE verifier (RFC 7636 section 4.2).
func PKCEChallenge(verifier Secret) string {
	sum := sha256.Sum256(verifier.Expose())
	return base64.RawURLEncoding.EncodeToString(sum[:])
}
