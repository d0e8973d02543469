package upstream

import (
	"errors"
	"testing"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// The manager has neither state nor keys here: the refusal has to come before anything is looked up or opened.
func TestWithdrawnSecretIsNotUsed(t *testing.T) {
	for _, grant := range []raftfsm.Grant{raftfsm.GrantStatic, raftfsm.GrantClientCredentials, raftfsm.GrantAuthorizationCode} {
		m, u := new(Manager), &raftfsm.Upstream{Name: "crm", Grant: grant, SecretRefs: []raftfsm.SecretRef{{}, {Withdrawn: true}}}
		if _, err := m.credentialFromGrant(t.Context(), u, "corp#ann"); !errors.Is(err, ErrNoCredential) {
			t.Errorf("%s: credential = %v, want ErrNoCredential", grant, err)
		}
		// ErrClientUnknown would disconnect the users, whose accounts must work again when the secret returns.
		if _, err := m.configuredClient(u, ""); err == nil || errors.Is(err, ErrClientUnknown) {
			t.Errorf("%s: configuredClient = %v, want an error other than ErrClientUnknown", grant, err)
		}
	}
}
