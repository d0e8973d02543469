package profile

import (
	"testing"

	"github.com/sallyport-gateway/sallyport/crypto"
)

func TestSignInIsStoredPerURL(t *testing.T) {
	for name, ring := range map[string]*memoryRing{"keyring": workingRing(), "file": brokenRing()} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			p := mustLoad(t, dir, nil, ring)
			for _, text := range []string{"first", "second"} {
				if err := p.SaveSignIn(node+"/mcp/x", crypto.SecretString(text)); err != nil {
					t.Fatal(err)
				}
				p = mustLoad(t, dir, nil, ring)
				if got, err := p.SignIn(node + "/mcp/x"); err != nil || got.ExposeString() != text {
					t.Errorf("SignIn did not return the saved sign-in (err %v)", err)
				}
			}
			if got, err := p.SignIn(node + "/mcp/y"); err != nil || !got.Empty() {
				t.Errorf("SignIn for another URL returned a sign-in or an error (%v)", err)
			}
			if access, err := p.Resolve(node+"/mcp/x", crypto.GatewayToken); err != nil || !access.Token.Empty() {
				t.Errorf("Resolve returned a sign-in as a gateway token, or an error (%v)", err)
			}
		})
	}
}
