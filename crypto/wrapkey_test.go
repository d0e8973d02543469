package crypto

import (
	"bytes"
	"crypto/hpke"
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/tink-crypto/tink-go/v2/aead"
	"github.com/tink-crypto/tink-go/v2/insecurecleartextkeyset"
	"github.com/tink-crypto/tink-go/v2/keyset"
	tinkpb "github.com/tink-crypto/tink-go/v2/proto/tink_go_proto"

	"github.com/sallyport-gateway/sallyport/internal/format"
)

func newTestWrapKey(t testing.TB) *WrapKey {
	t.Helper()
	key, err := NewWrapKey()
	if err != nil {
		t.Fatal(err)
	}
	return key
}

// wrapTest encrypts arbitrary bytes with a node's public key, in the format in which WrapTo encrypts a keyring. Tests use it to make a
// valid ciphertext with invalid content.
func wrapTest(t testing.TB, publicKey []byte, name, node string, plain []byte) []byte {
	t.Helper()
	public, err := hpke.MLKEM768X25519().NewPublicKey(publicKey)
	if err != nil {
		t.Fatal(err)
	}
	ciphertext, err := hpke.Seal(public, hpke.HKDFSHA256(), hpke.AES256GCM(), wrapInfo(name, node), plain)
	if err != nil {
		t.Fatal(err)
	}
	id := wrapKeyID(publicKey)
	return slices.Concat([]byte{nodeWrappedVersion}, id[:], ciphertext)
}

func clearKeyset(t testing.TB, template *tinkpb.KeyTemplate) []byte {
	t.Helper()
	handle, err := keyset.NewHandle(template)
	if err != nil {
		t.Fatal(err)
	}
	var plain bytes.Buffer
	if err := insecurecleartextkeyset.Write(handle, keyset.NewBinaryWriter(&plain)); err != nil {
		t.Fatal(err)
	}
	return plain.Bytes()
}

func TestKeyringWrappedForANodeCanBeUnwrappedWithItsKey(t *testing.T) {
	key := newTestWrapKey(t)
	private, err := key.Private()
	if err != nil {
		t.Fatal(err)
	}
	loaded, err := LoadWrapKey(private)
	if err != nil {
		t.Fatal(err)
	}
	if !bytes.Equal(loaded.Public(), key.Public()) {
		t.Error("the loaded key differs from the saved key")
	}
	keyring, err := newTestKeyring(t, "data/eu").WithNewKey()
	if err != nil {
		t.Fatal(err)
	}
	binding := Binding{Kind: "credential", ID: "x"}
	sealed, err := keyring.Seal(SecretString(canary), binding)
	if err != nil {
		t.Fatal(err)
	}
	wrapped, err := keyring.WrapTo(key.Public(), "node-a")
	if err != nil {
		t.Fatal(err)
	}
	for name, wrapKey := range map[string]*WrapKey{"made": key, "loaded": loaded} {
		opened, err := wrapKey.Unwrap("data/eu", "node-a", wrapped)
		if err != nil {
			t.Errorf("%s: unwrap the keyring: %v", name, err)
			continue
		}
		if opened.Name() != "data/eu" || opened.KeyID() != keyring.KeyID() || !slices.Equal(opened.KeyIDs(), keyring.KeyIDs()) {
			t.Errorf("%s: unwrapped keyring %q with keys %d, want data/eu with the original keys", name, opened.Name(), opened.KeyIDs())
		}
		if secret, err := opened.Open(sealed, binding); err != nil || secret.ExposeString() != canary {
			t.Errorf("%s: a value sealed before wrapping the keyring does not open after unwrapping: %v", name, err)
		}
	}
	again, err := keyring.WrapTo(key.Public(), "node-a")
	if err != nil || bytes.Equal(again, wrapped) {
		t.Errorf("wrapping twice gives the same bytes (%v)", err)
	}
	key.Public()[0] ^= 1
	if _, err := key.Unwrap("data/eu", "node-a", wrapped); err != nil {
		t.Errorf("changing what Public returned changed the key: %v", err)
	}
}

func TestWrappingAKeyringRefusesInvalidNodeIDsAndKeys(t *testing.T) {
	keyring, public := newTestKeyring(t, "data"), newTestWrapKey(t).Public()
	tests := map[string]struct {
		key     []byte
		node    string
		message string
	}{
		"no node":  {public, "", "node id"},
		"bad node": {public, "a/b", "node id"},
		"no key":   {nil, "node-a", "HPKE key"},
		"cut key":  {public[1:], "node-a", "HPKE key"},
		"not one":  {bytes.Repeat([]byte{0xff}, len(public)), "node-a", "HPKE key"},
	}
	for name, test := range tests {
		if _, err := keyring.WrapTo(test.key, test.node); err == nil || !strings.Contains(err.Error(), test.message) {
			t.Errorf("%s: %v, want an error with %q", name, err, test.message)
		}
	}
	for name, private := range map[string]Secret{"none": {}, "cut": NewSecret(make([]byte, 31)), "longer": NewSecret(make([]byte, 33))} {
		if _, err := LoadWrapKey(private); err == nil {
			t.Errorf("%s: LoadWrapKey accepted the invalid private key", name)
		}
	}
}

func TestUnwrapRefusesInvalidWrappedKeyrings(t *testing.T) {
	key, other := newTestWrapKey(t), newTestWrapKey(t)
	keyring := newTestKeyring(t, "control")
	wrapped, err := keyring.WrapTo(key.Public(), "node-a")
	if err != nil {
		t.Fatal(err)
	}
	otherWrapped, err := keyring.WrapTo(other.Public(), "node-a")
	if err != nil {
		t.Fatal(err)
	}
	const header = 1 + wrapKeyIDSize
	forged := slices.Concat(wrapped[:header], otherWrapped[header:])

	tests := map[string]struct {
		key        *WrapKey
		name, node string
		wrapped    []byte
		want       error
		message    string
	}{
		"another node's key": {other, "control", "node-a", wrapped, ErrWrongWrapKey, "needs the HPKE key"},
		"another node":       {key, "control", "node-b", wrapped, ErrDamagedKeyring, "another node"},
		"another name":       {key, "data", "node-a", wrapped, ErrDamagedKeyring, "another name"},
		"border shifted":     {key, "controln", "ode-a", wrapped, ErrDamagedKeyring, "another name"},
		"forged key id":      {key, "control", "node-a", forged, ErrDamagedKeyring, "corrupt"},
		"empty":              {key, "control", "node-a", nil, ErrDamagedKeyring, "truncated"},
		"header only":        {key, "control", "node-a", wrapped[:header], ErrDamagedKeyring, "corrupt"},
		"later version": {
			key, "control", "node-a", slices.Concat([]byte{9}, wrapped[1:]), format.ErrVersion,
			"later version of sallyport (format 9; this version knows 1)",
		},
		"too long":      {key, "control", "node-a", slices.Concat(wrapped, make([]byte, maxWrapped)), ErrDamagedKeyring, "too many"},
		"one byte more": {key, "control", "node-a", slices.Concat(wrapped, []byte{0}), ErrDamagedKeyring, "corrupt"},
		"nothing in it": {
			key, "control", "node-a", wrapTest(t, key.Public(), "control", "node-a", nil), ErrDamagedKeyring, "not a keyring",
		},
		"not a keyset": {
			key, "control", "node-a", wrapTest(t, key.Public(), "control", "node-a", []byte(canary)), ErrDamagedKeyring, "not a keyring",
		},
		"keys of another use": {
			key, "control", "node-a", wrapTest(t, key.Public(), "control", "node-a", clearKeyset(t, aead.XChaCha20Poly1305KeyTemplate())),
			format.ErrVersion, "the key type is not supported",
		},
		"without a name": {
			key, "", "node-a", wrapTest(t, key.Public(), "", "node-a", clearKeyset(t, aead.AES256GCMKeyTemplate())), ErrDamagedKeyring, "no name",
		},
	}
	for name, test := range tests {
		keyring, err := test.key.Unwrap(test.name, test.node, test.wrapped)
		if !errors.Is(err, test.want) || !strings.Contains(err.Error(), test.message) || keyring != nil {
			t.Errorf("%s: %v, want %v with %q", name, err, test.want, test.message)
		}
		if err != nil && containsCanary(err.Error()) {
			t.Errorf("%s: the error leaks the decrypted data: %v", name, err)
		}
	}
	for _, at := range []int{header, header + 1087, header + 1088, header + 1119, header + 1120, len(wrapped) - 1} {
		flipped := bytes.Clone(wrapped)
		flipped[at] ^= 1
		if _, err := key.Unwrap("control", "node-a", flipped); !errors.Is(err, ErrDamagedKeyring) {
			t.Errorf("byte %d flipped: %v, want ErrDamagedKeyring", at, err)
		}
	}
	for n := range len(wrapped) {
		if _, err := key.Unwrap("control", "node-a", wrapped[:n]); !errors.Is(err, ErrDamagedKeyring) {
			t.Errorf("cut to %d bytes: %v, want ErrDamagedKeyring", n, err)
		}
	}
}

// FuzzUnwrap tries arbitrary bytes as the ciphertext, and as the plaintext of a valid ciphertext.
func FuzzUnwrap(f *testing.F) {
	key := newTestWrapKey(f)
	keyring := newTestKeyring(f, "control")
	wrapped, err := keyring.WrapTo(key.Public(), "node-a")
	if err != nil {
		f.Fatal(err)
	}
	f.Add(wrapped)
	f.Add(wrapped[:1200])
	f.Add([]byte{})
	f.Add(clearKeyset(f, aead.AES256GCMKeyTemplate()))
	f.Add(clearKeyset(f, aead.AES128CTRHMACSHA256KeyTemplate()))
	f.Fuzz(func(t *testing.T, data []byte) {
		opened, err := key.Unwrap("control", "node-a", data)
		if err == nil && (!bytes.Equal(data, wrapped) || opened.KeyID() != keyring.KeyID()) {
			t.Fatal("unwrapped a keyring that was never wrapped")
		}
		if err != nil && !errors.Is(err, ErrWrongWrapKey) && !errors.Is(err, ErrDamagedKeyring) && !errors.Is(err, format.ErrVersion) {
			t.Fatalf("Unwrap = %v, want ErrWrongWrapKey, ErrDamagedKeyring or ErrVersion", err)
		}
		if len(data) > maxWrapped/2 {
			return
		}
		inside, err := key.Unwrap("control", "node-a", wrapTest(t, key.Public(), "control", "node-a", data))
		if err != nil {
			if !errors.Is(err, ErrDamagedKeyring) && !errors.Is(err, format.ErrVersion) {
				t.Fatalf("err = %v, want ErrDamagedKeyring or ErrVersion", err)
			}
			return
		}
		sealed, err := inside.Seal(SecretString(canary), Binding{Kind: "x"})
		if err != nil {
			t.Fatal(err)
		}
		if id, err := SealedKeyID(sealed); err != nil || id != inside.KeyID() {
			t.Fatalf("a keyring that was unwrapped seals under %d, %v; want %d", id, err, inside.KeyID())
		}
	})
}
