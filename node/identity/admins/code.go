package admins

import (
	"crypto/sha256"
	"math/big"
	"strings"
)

// Paths of the admin sign-in, relative to the cluster's public URL.
const (
	// PathConfirm is the confirmation page.
	PathConfirm = "/login/admin"
	// PathConsoleCallback is where the console receives the authorization code.
	PathConsoleCallback = "/console/signin/callback"
)

// ConsoleCookie is the name of the console's session cookie. Signing out of the gateway also ends that session.
const ConsoleCookie = "__Host-sallyport-console"

// ConsoleTokenName is the name of the admin token that the console gets from a sign-in.
const ConsoleTokenName = "console"

const (
	// alphabet holds the letters of the codes that users type. It has no vowels, so that codes spell no words. Its length is prime, so that
	// the check letter detects any single typing error.
	alphabet    = "BCDFGHJKMNPQRSTVWXZ"
	codeLetters = 15
)

// UserCode returns the code that a user types to confirm a device's sign-in. It is derived from the device's challenge, so the gateway
// stores nothing for unauthenticated callers. It therefore needs 63 bits, more than usual, to resist a search for another verifier with the
// same code.
func UserCode(challenge string) string {
	sum := sha256.Sum256([]byte("sallyport user code\x00" + challenge))
	n := new(big.Int).SetBytes(sum[:])
	digit := new(big.Int)
	letters := make([]byte, codeLetters)
	for i := range letters {
		n.DivMod(n, big.NewInt(int64(len(alphabet))), digit)
		letters[i] = alphabet[digit.Int64()]
	}
	return complete(string(letters))
}

// complete formats the letters of a user code for display: it adds the check letter and the hyphens.
func complete(letters string) string {
	sum := 0
	for i, c := range letters {
		sum += (i + 1) * strings.IndexRune(alphabet, c)
	}
	return letters[:4] + "-" + letters[4:8] + "-" + letters[8:12] + "-" + letters[12:] + string(alphabet[sum%len(alphabet)])
}

// ParseUserCode normalizes a typed code and verifies its check letter. It ignores case, hyphens and spaces.
func ParseUserCode(typed string) (code string, ok bool) {
	letters := strings.NewReplacer("-", "", " ", "").Replace(strings.ToUpper(typed))
	if len(letters) != codeLetters+1 || strings.Trim(letters, alphabet) != "" {
		return "", false
	}
	code = complete(letters[:codeLetters])
	return code, strings.HasSuffix(code, letters[codeLetters:])
}
