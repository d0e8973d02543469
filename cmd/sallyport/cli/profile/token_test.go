package profile

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/sallyport-gateway/sallyport/crypto"
)

func TestSavedAdminTokenIsDeletedOnlyIfItMatchesTheGivenOne(t *testing.T) {
	for _, ring := range []*memoryRing{workingRing(), brokenRing()} {
		dir, token := t.TempDir(), newToken(t, crypto.AdminToken)
		p := mustLoad(t, dir, nil, ring)
		if _, err := p.SaveToken(node, "", token, true); err != nil {
			t.Fatal(err)
		}
		for _, given := range []crypto.Secret{newToken(t, crypto.AdminToken), token} {
			want := given.Equal(token)
			if got, err := p.ForgetAdminToken(node, given); got != want || err != nil {
				t.Fatalf("ForgetAdminToken returned %t, %v, want %t", got, err, want)
			}
			if access, err := mustLoad(t, dir, nil, ring).Resolve(node, crypto.AdminToken); access.Token.Empty() != want || err != nil {
				t.Errorf("the token is gone: %t (err %v), want %t", access.Token.Empty(), err, want)
			}
		}
		if files, _ := os.ReadDir(filepath.Join(dir, "tokens")); len(files)+len(ring.secrets) != 0 {
			t.Errorf("%d files and %d keyring entries remain, want none", len(files), len(ring.secrets))
		}
	}
}
