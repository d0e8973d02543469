package crypto

import (
	"bytes"
	"crypto/tls"
	"encoding/base64"
	"encoding/binary"
	"encoding/gob"
	"encoding/json"
	"fmt"
	"log/slog"
	"math/big"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/goccy/go-yaml"
	"github.com/tink-crypto/tink-go/v2/aead/aesgcm"
	"github.com/tink-crypto/tink-go/v2/insecuresecretdataaccess"
)

// keyHolder pairs a value of one of the key types with its secret bytes, which must not appear when the value is printed.
type keyHolder struct {
	key    any
	secret []byte
}

func keyHolders(t *testing.T) map[string]keyHolder {
	t.Helper()
	path := filepath.Join(t.TempDir(), "kek")
	if err := CreateKEKFile(path); err != nil {
		t.Fatal(err)
	}
	content, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	kekBytes, err := parseKEK(content)
	if err != nil {
		t.Fatal(err)
	}
	kek, err := OpenKEK(t.Context(), path)
	if err != nil {
		t.Fatal(err)
	}

	keyring := newTestKeyring(t, "control")
	entry, err := keyring.handle().Primary()
	if err != nil {
		t.Fatal(err)
	}
	keyBytes := entry.Key().(*aesgcm.Key).KeyBytes().Data(insecuresecretdataaccess.Token{})

	authority := newTestAuthority(t)
	caBytes, err := authority.key().Bytes()
	if err != nil {
		t.Fatal(err)
	}
	nodeKey := newTestNodeKey(t)
	nodeBytes, err := nodeKey.private().Bytes()
	if err != nil {
		t.Fatal(err)
	}
	cert, err := nodeKey.SelfSigned(voterA, testNow)
	if err != nil {
		t.Fatal(err)
	}
	wrapKey := newTestWrapKey(t)
	wrapBytes, err := wrapKey.private().Bytes()
	if err != nil {
		t.Fatal(err)
	}
	token := newTestJoinToken(t)
	tokenKey, err := token.key()
	if err != nil {
		t.Fatal(err)
	}
	return map[string]keyHolder{
		"KEK":                   {kek, kekBytes},
		"KEK value":             {*kek, kekBytes},
		"keyring":               {keyring, keyBytes},
		"keyring value":         {*keyring, keyBytes},
		"authority":             {authority, caBytes},
		"authority value":       {*authority, caBytes},
		"node key":              {nodeKey, nodeBytes},
		"node key value":        {*nodeKey, nodeBytes},
		"TLS certificate":       {cert, nodeBytes},
		"TLS certificate value": {*cert, nodeBytes},
		"TLS configuration":     {[]tls.Certificate{*cert}, nodeBytes},
		"HPKE key":              {wrapKey, wrapBytes},
		"HPKE key value":        {*wrapKey, wrapBytes},
		"join token":            {token, token.secret.Expose()},
		"join token pointer":    {&token, token.secret.Expose()},
		"join token's seed":     {token, tokenKey.Seed()},
		"join token's text":     {token.Text(), token.secret.Expose()},
	}
}

// containsSecret reports whether out contains secret, or its first half, in a form that fmt or an encoder may produce.
func containsSecret(out string, secret []byte) bool {
	half := secret[:len(secret)/2]
	forms := []string{
		string(half),
		fmt.Sprintf("%x", half),
		fmt.Sprintf("%X", half),
		strings.Trim(fmt.Sprint(half), "[]"),
		strings.TrimSuffix(strings.TrimPrefix(fmt.Sprintf("%#v", half), "[]byte{"), "}"),
		base64.StdEncoding.EncodeToString(half)[:len(half)],
		base64.RawURLEncoding.EncodeToString(half)[:len(half)],
		strings.ReplaceAll(strings.Trim(fmt.Sprint(half), "[]"), " ", ","),
		// fmt prints a big.Int inside a struct as 64-bit words, so a key can leak in this form too.
		fmt.Sprint(binary.BigEndian.Uint64(half)),
		new(big.Int).SetBytes(secret).String(),
	}
	for _, form := range forms {
		if strings.Contains(out, form) {
			return true
		}
	}
	return false
}

func TestKeysAreNotPrinted(t *testing.T) {
	verbs := []string{"%v", "%+v", "%#v", "%s", "%x", "%X", "%q", "%d", "%c", "%U", "%b", "%o", "%e", "%t", "%p", "%100v"}
	for name, holder := range keyHolders(t) {
		wrappings := map[string]any{
			"alone":           holder.key,
			"slice":           []any{holder.key},
			"map":             map[string]any{"k": holder.key},
			"exported field":  struct{ Key any }{holder.key},
			"hidden field":    struct{ key any }{holder.key},
			"pointer to that": &struct{ key any }{holder.key},
			"error":           fmt.Errorf("failed with %v", holder.key),
		}
		for wrapping, value := range wrappings {
			for _, verb := range verbs {
				if out := fmt.Sprintf(verb, value); containsSecret(out, holder.secret) {
					t.Errorf("%s, %s: formatting with %s leaks the key: %.300s", name, wrapping, verb, out)
				}
			}
			var logged bytes.Buffer
			slog.New(slog.NewJSONHandler(&logged, nil)).Info("message", "attr", value)
			slog.New(slog.NewTextHandler(&logged, nil)).Info("message", "attr", value)
			if logged.Len() == 0 || containsSecret(logged.String(), holder.secret) {
				t.Errorf("%s, %s: the log is empty or leaks the key: %.300s", name, wrapping, logged.String())
			}
			marshalled, err := json.Marshal(value)
			if containsSecret(string(marshalled)+fmt.Sprint(err), holder.secret) {
				t.Errorf("%s, %s: JSON leaks the key: %.300s (err %v)", name, wrapping, marshalled, err)
			}
		}
		marshalled, err := yaml.Marshal(holder.key)
		if containsSecret(string(marshalled)+fmt.Sprint(err), holder.secret) {
			t.Errorf("%s: YAML leaks the key: %.300s (err %v)", name, marshalled, err)
		}
		var encoded bytes.Buffer
		err = gob.NewEncoder(&encoded).Encode(holder.key)
		if containsSecret(encoded.String()+fmt.Sprint(err), holder.secret) {
			t.Errorf("%s: gob leaks the key: %.300q (err %v)", name, encoded.String(), err)
		}
	}
}

// TestKeysAreNotPrinted is useful only if containsSecret finds real leaks.
func TestLeakDetectorFindsKeys(t *testing.T) {
	secret := []byte("0123456789abcdefghijklmnopqrstuv")
	for _, verb := range []string{"%v", "%s", "%x", "%X", "%#v", "%q"} {
		if !containsSecret(fmt.Sprintf(verb, secret), secret) {
			t.Errorf("the leak detector missed a key printed with %s", verb)
		}
	}
	for _, value := range []any{secret, [32]byte(secret), new(big.Int).SetBytes(secret)} {
		if out, err := json.Marshal(value); err != nil || !containsSecret(string(out), secret) {
			t.Errorf("the leak detector missed a key in JSON (err %v)", err)
		}
	}
}
