package host

import (
	"testing"

	"github.com/sallyport-gateway/sallyport/crypto"
)

func TestKeyOfAWholeHeaderIsMaskedInTheLog(t *testing.T) {
	const want = "401 for [secret]"
	for _, header := range []string{"Authorization: Bearer abcdefghijkl", "X-Api-Key:abcdefghijkl"} {
		c := credential{values: map[string]crypto.Secret{"API_HEADERS": crypto.SecretString(header)}}
		if got := c.masker().Replace("401 for abcdefghijkl"); got != want {
			t.Errorf("with the secret %q, the log has %q, want %q", header, got, want)
		}
	}
}
