package masking

import (
	"encoding/base32"
	"encoding/base64"
	"encoding/hex"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
)

func TestURLParametersAreMaskedIfTheirNameOrValueLooksSecret(t *testing.T) {
	for query, want := range map[string]bool{
		"api_key=correct-horse-battery":                  true,
		"correct-horse-battery":                          true,
		"code=7Hq2mZ9xW4pL8vB3nR6tYc5KdE1sGa0U%3D%3D":    true,
		"appid=b6907d289e10d714a6e88b30761fae22":         true,
		"UserID=12345678-abcd-4bcd-8123-123456789012":    true,
		"p=qhzkvbnwjxtrplmgdfscyaeiou":                   true,
		"api_key=short":                                  false,
		"tools=get_file_contents,pull_request_read":      false,
		"tools=listPullRequests,getUserById":             false,
		"features=s3bucket,oauth2client,route53,i18n":    false,
		"api-version=2024-05-01-preview":                 false,
		"site=https%3A%2F%2Facme.atlassian.net%2Fbrowse": false,
		"project=internationalization-service":           false,
		"account=123456789012":                           false,
	} {
		if all := slices.Collect(Parameters(query)); len(all) != 1 || all[0].IsMasked() != want {
			t.Errorf("%s has the parameters %q, want one for which IsMasked is %v", query, all, want)
		}
	}
}

func TestSecretDetectionRecognizesRandomlyGeneratedKeys(t *testing.T) {
	const keys = 2000
	source := rand.NewChaCha8([32]byte{})
	for form, encode := range map[string]func([]byte) string{
		"hex": hex.EncodeToString, "base32": base32.StdEncoding.EncodeToString,
		"base64": base64.StdEncoding.EncodeToString, "base64url": base64.RawURLEncoding.EncodeToString,
		"uuid": func(b []byte) string { return fmt.Sprintf("%x-%x-%x-%x-%x", b[:4], b[4:6], b[6:8], b[8:10], b[10:16]) },
	} {
		for range keys {
			key := make([]byte, 24)
			_, _ = source.Read(key) // Reading from this seeded random generator cannot fail.
			if !LooksRandom(encode(key)) {
				t.Errorf("the key %s in %s does not look random", encode(key), form)
			}
		}
	}
}

func FuzzParameters(f *testing.F) {
	f.Add("a=%zz&&YmFyZQ==&b=1+2")
	f.Fuzz(func(t *testing.T, query string) {
		for p := range Parameters(query) {
			if p.Value == "" || strings.ContainsAny(p.Name, "&=") {
				t.Errorf("%q has the parameter %q, want a value and a name without separators", query, p)
			}
		}
	})
}
