package crypto

import (
	"bytes"
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/tink-crypto/tink-go/v2/aead"
	"github.com/tink-crypto/tink-go/v2/keyset"
	tinkpb "github.com/tink-crypto/tink-go/v2/proto/tink_go_proto"

	"github.com/sallyport-gateway/sallyport/internal/format"
)

func newTestKeyring(t testing.TB, name string) *Keyring {
	t.Helper()
	keyring, err := NewKeyring(name)
	if err != nil {
		t.Fatal(err)
	}
	return keyring
}

func TestKeyringIsUnchangedByWrappingAndUnwrapping(t *testing.T) {
	kek := newTestKEK(t)
	keyring := newTestKeyring(t, "control")
	sealed, err := keyring.Seal(SecretString(canary), Binding{Kind: "credential", ID: "x"})
	if err != nil {
		t.Fatal(err)
	}
	wrapped, err := keyring.Wrap(kek)
	if err != nil {
		t.Fatal(err)
	}
	opened, err := UnwrapKeyring("control", wrapped, kek)
	if err != nil {
		t.Fatal(err)
	}
	if opened.Name() != "control" || opened.KeyID() != keyring.KeyID() {
		t.Errorf("unwrapped as %q with key %d, want %q with %d", opened.Name(), opened.KeyID(), "control", keyring.KeyID())
	}
	secret, err := opened.Open(sealed, Binding{Kind: "credential", ID: "x"})
	if err != nil || secret.ExposeString() != canary {
		t.Errorf("a value sealed before wrapping the keyring does not open after unwrapping: %v", err)
	}
}

func TestUnwrapKeyringRefusesInvalidInput(t *testing.T) {
	kek, otherKEK := newTestKEK(t), newTestKEK(t)
	wrapped, err := newTestKeyring(t, "control").Wrap(kek)
	if err != nil {
		t.Fatal(err)
	}
	otherWrapped, err := newTestKeyring(t, "control").Wrap(otherKEK)
	if err != nil {
		t.Fatal(err)
	}
	// The header of this forged keyring has the id of the right key-encryption key, but its body was encrypted with another key.
	forged := append(bytes.Clone(wrapped[:1+kekIDSize]), otherWrapped[1+kekIDSize:]...)

	tests := map[string]struct {
		name    string
		wrapped []byte
		kek     *KEK
		want    error
		message string
	}{
		"wrong KEK":    {"control", wrapped, otherKEK, ErrWrongKEK, kek.ID()},
		"wrong name":   {"data", wrapped, kek, ErrDamagedKeyring, "backup"},
		"empty":        {"control", nil, kek, ErrDamagedKeyring, "empty"},
		"version only": {"control", wrapped[:1], kek, ErrDamagedKeyring, "truncated"},
		"header only":  {"control", wrapped[:1+kekIDSize], kek, ErrDamagedKeyring, "backup"},
		"cut short":    {"control", wrapped[:len(wrapped)-1], kek, ErrDamagedKeyring, "backup"},
		"later version": {
			"control", append([]byte{9}, wrapped[1:]...), kek, format.ErrVersion, "later version of sallyport (format 9; this version knows 1)",
		},
		"forged KEK id": {"control", forged, kek, ErrDamagedKeyring, "backup"},
	}
	for name, test := range tests {
		_, err := UnwrapKeyring(test.name, test.wrapped, test.kek)
		if !errors.Is(err, test.want) || !strings.Contains(err.Error(), test.message) {
			t.Errorf("%s: %v, want %v with %q", name, err, test.want, test.message)
		}
	}
}

func TestKeyringWithoutANameIsRefused(t *testing.T) {
	if _, err := NewKeyring(""); err == nil {
		t.Error("NewKeyring accepted an empty name")
	}
}

func TestKeyringDecryptsOldValuesUntilTheirKeyIsRetired(t *testing.T) {
	older := newTestKeyring(t, "data")
	binding := Binding{Kind: "credential", ID: "x"}
	seal := func(k *Keyring) []byte {
		t.Helper()
		sealed, err := k.Seal(SecretString(canary), binding)
		if err != nil {
			t.Fatal(err)
		}
		return sealed
	}
	opens := func(k *Keyring, sealed []byte) bool {
		t.Helper()
		secret, err := k.Open(sealed, binding)
		if err != nil && !errors.Is(err, ErrNotOpened) {
			t.Fatal(err)
		}
		return secret.ExposeString() == canary
	}
	first := older.KeyID()
	underFirst := seal(older)

	both, err := older.WithNewKey()
	if err != nil {
		t.Fatal(err)
	}
	ids := both.KeyIDs()
	if len(ids) != 2 || ids[0] != first || both.KeyID() != first || both.Name() != "data" {
		t.Fatalf("a key was added: keys %d, primary %d; want %d to stay first and primary", ids, both.KeyID(), first)
	}
	second := ids[1]
	newer, err := both.WithPrimary(second)
	if err != nil {
		t.Fatal(err)
	}
	if newer.KeyID() != second || !slices.Equal(newer.KeyIDs(), ids) {
		t.Fatalf("primary %d of %d, want %d of %d", newer.KeyID(), newer.KeyIDs(), second, ids)
	}
	underSecond := seal(newer)
	if id, err := SealedKeyID(underSecond); err != nil || id != second {
		t.Errorf("sealed under %d, %v; want %d", id, err, second)
	}
	retired, err := newer.Without(first)
	if err != nil {
		t.Fatal(err)
	}
	if !slices.Equal(retired.KeyIDs(), ids[1:]) {
		t.Errorf("keys %d are left, want %d", retired.KeyIDs(), ids[1:])
	}

	// Each step of a key rotation returns a new keyring, so the keyrings from the earlier steps must be unchanged.
	if !slices.Equal(older.KeyIDs(), ids[:1]) || older.KeyID() != first || both.KeyID() != first {
		t.Error("rotation modified an existing keyring, want only a modified copy")
	}
	for _, test := range []struct {
		name        string
		keyring     *Keyring
		first, both bool
	}{
		{"older", older, true, false}, {"both", both, true, true}, {"newer", newer, true, true}, {"retired", retired, false, true},
	} {
		if opens(test.keyring, underFirst) != test.first || opens(test.keyring, underSecond) != test.both {
			t.Errorf("%s: opens the first and second value = %v, %v, want %v, %v",
				test.name, opens(test.keyring, underFirst), opens(test.keyring, underSecond), test.first, test.both)
		}
	}

	// Exporting and importing the keyring does not bring a retired key back.
	kek, wrapKey := newTestKEK(t), newTestWrapKey(t)
	wrapped, err := retired.Wrap(kek)
	if err != nil {
		t.Fatal(err)
	}
	byKEK, err := UnwrapKeyring("data", wrapped, kek)
	if err != nil {
		t.Fatal(err)
	}
	if wrapped, err = retired.WrapTo(wrapKey.Public(), "node-a"); err != nil {
		t.Fatal(err)
	}
	byHPKE, err := wrapKey.Unwrap("data", "node-a", wrapped)
	if err != nil {
		t.Fatal(err)
	}
	for name, keyring := range map[string]*Keyring{"KEK": byKEK, "HPKE": byHPKE} {
		if opens(keyring, underFirst) || !opens(keyring, underSecond) || !slices.Equal(keyring.KeyIDs(), ids[1:]) {
			t.Errorf("the keyring wrapped with %s has the keys %d after unwrapping, want %d", name, keyring.KeyIDs(), ids[1:])
		}
	}
}

func TestKeyringRefusesInvalidRotationSteps(t *testing.T) {
	keyring, err := newTestKeyring(t, "data").WithNewKey()
	if err != nil {
		t.Fatal(err)
	}
	ids := keyring.KeyIDs()
	var unknown uint32
	for slices.Contains(ids, unknown) {
		unknown++
	}
	tests := map[string]func() (*Keyring, error){
		"retire the primary":     func() (*Keyring, error) { return keyring.Without(ids[0]) },
		"retire an unknown key":  func() (*Keyring, error) { return keyring.Without(unknown) },
		"prefer an unknown key":  func() (*Keyring, error) { return keyring.WithPrimary(unknown) },
		"prefer a retired key":   func() (*Keyring, error) { return must(t, keyring.Without, ids[1]).WithPrimary(ids[1]) },
		"retire it once more":    func() (*Keyring, error) { return must(t, keyring.Without, ids[1]).Without(ids[1]) },
		"retire the new primary": func() (*Keyring, error) { return must(t, keyring.WithPrimary, ids[1]).Without(ids[1]) },
	}
	for name, change := range tests {
		if changed, err := change(); err == nil || changed != nil || !strings.Contains(err.Error(), `keyring "data"`) {
			t.Errorf("%s: %v, want an error", name, err)
		}
	}
}

func must(t *testing.T, change func(uint32) (*Keyring, error), id uint32) *Keyring {
	t.Helper()
	keyring, err := change(id)
	if err != nil {
		t.Fatal(err)
	}
	return keyring
}

// The crypto library Tink has many key types, and some of them call a remote server or put no key id into the ciphertext. A keyring must
// accept only AES-256-GCM keys with a key id.
func TestKeyringRefusesUnsupportedKeyTypes(t *testing.T) {
	kek := newTestKEK(t)
	for name, template := range map[string]*tinkpb.KeyTemplate{
		"AES-128":         aead.AES128GCMKeyTemplate(),
		"without key id":  aead.AES256GCMNoPrefixKeyTemplate(),
		"ChaCha":          aead.ChaCha20Poly1305KeyTemplate(),
		"AES-CTR and MAC": aead.AES256CTRHMACSHA256KeyTemplate(),
	} {
		handle, err := keyset.NewHandle(template)
		if err != nil {
			t.Fatal(err)
		}
		wrapped, err := (&Keyring{name: "data", handle: conceal(handle)}).Wrap(kek)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := UnwrapKeyring("data", wrapped, kek); !errors.Is(err, format.ErrVersion) {
			t.Errorf("%s: %v, want a refusal", name, err)
		}
	}
}

func FuzzUnwrapKeyring(f *testing.F) {
	kek := newTestKEK(f)
	keyring := newTestKeyring(f, "control")
	wrapped, err := keyring.Wrap(kek)
	if err != nil {
		f.Fatal(err)
	}
	f.Add(wrapped)
	f.Add(wrapped[:20])
	f.Add([]byte{})
	f.Fuzz(func(t *testing.T, data []byte) {
		opened, err := UnwrapKeyring("control", data, kek)
		if err == nil && opened.KeyID() != keyring.KeyID() {
			t.Fatal("unwrapped a keyring that was never wrapped")
		}
		if err != nil && !errors.Is(err, ErrWrongKEK) && !errors.Is(err, ErrDamagedKeyring) && !errors.Is(err, format.ErrVersion) {
			t.Fatalf("UnwrapKeyring = %v, want ErrWrongKEK, ErrDamagedKeyring or ErrVersion", err)
		}
	})
}
