package credential

import (
	"errors"
	"testing"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// An upstream whose secret was withdrawn from Vault must be refused before anything is looked up or decrypted. To prove that, the test uses
// an empty Manager, which has neither state nor keys.
func TestSecretWithdrawnFromVaultIsNotUsed(t *testing.T) {
	for _, grant := range []raftfsm.Grant{raftfsm.GrantStatic, raftfsm.GrantClientCredentials, raftfsm.GrantAuthorizationCode} {
		m, u := new(Manager), &raftfsm.Upstream{Name: "crm", Grant: grant, SecretRefs: []raftfsm.SecretRef{{}, {Withdrawn: true}}}
		if _, err := m.credentialFromGrant(t.Context(), u, "corp#ann"); !errors.Is(err, ErrNoCredential) {
			t.Errorf("%s: credential = %v, want ErrNoCredential", grant, err)
		}
		// The error must not be ErrClientUnknown, which would disconnect users' accounts. They have to work again once the secret is back in
		// Vault.
		if _, err := m.configuredClient(u, ""); err == nil || errors.Is(err, ErrClientUnknown) {
			t.Errorf("%s: configuredClient = %v, want an error other than ErrClientUnknown", grant, err)
		}
	}
}
