package crypto

import (
	"bytes"
	"crypto/ed25519"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"regexp"
	"strings"
	"testing"
)

var testPin = sha256.Sum256([]byte("an authority"))

func newTestJoinToken(t testing.TB) JoinToken {
	t.Helper()
	token, err := NewJoinToken(testPin)
	if err != nil {
		t.Fatal(err)
	}
	return token
}

func testStatement(t testing.TB, token JoinToken) JoinStatement {
	t.Helper()
	request, err := newTestNodeKey(t).Request(voterA)
	if err != nil {
		t.Fatal(err)
	}
	return JoinStatement{Cluster: "c1", TokenID: token.ID, Node: "node-a", Request: request, HPKEKey: newTestWrapKey(t).Public()}
}

func TestJoinTokenIsUnchangedByFormattingAndParsing(t *testing.T) {
	form := regexp.MustCompile(`^[a-z2-7]{10}\.[0-9A-Za-z_-]{32}\.[0-9A-Za-z_-]{48}$`)
	seen := map[string]bool{}
	for range 200 {
		token := newTestJoinToken(t)
		text := token.Text().ExposeString()
		if !form.MatchString(text) || len(text) != joinTokenLen {
			t.Fatalf("join token = %q, want the documented form and length", text)
		}
		parsed, err := ParseJoinToken(text)
		if err != nil || parsed.ID != token.ID || parsed.Pin != testPin || !bytes.Equal(parsed.PublicKey(), token.PublicKey()) {
			t.Fatalf("ParseJoinToken(%q) = %+v, %v, want the original token", text, parsed, err)
		}
		if seen[token.ID] || seen[string(token.PublicKey())] {
			t.Fatal("NewJoinToken returned a duplicate id or key")
		}
		seen[token.ID], seen[string(token.PublicKey())] = true, true
	}
	if _, err := NewJoinToken([32]byte{}); err == nil {
		t.Error("NewJoinToken accepted an empty pin")
	}
}

// The format must not change, because operators store join tokens, and the replicated state has keys that are derived from them.
func TestJoinTokenFormatIsFixed(t *testing.T) {
	const text = "abcdefghij.AAECAwQFBgcICQoLDA0ODxAREhMUFRYX.ICEiIyQlJicoKSorLC0uLzAxMjM0NTY3ODk6Ozw9Pj-Mk1tt"
	token, err := ParseJoinToken(text)
	if err != nil {
		t.Fatal(err)
	}
	if token.ID != "abcdefghij" || hex.EncodeToString(token.secret.Expose()) != "000102030405060708090a0b0c0d0e0f1011121314151617" ||
		hex.EncodeToString(token.Pin[:]) != "202122232425262728292a2b2c2d2e2f303132333435363738393a3b3c3d3e3f" {
		t.Errorf("parsed token = %+v, want the fixed id, secret and pin", token)
	}
	if got := token.Text().ExposeString(); got != text {
		t.Errorf("token text = %q, want %q", got, text)
	}
	if got, want := hex.EncodeToString(token.PublicKey()), "e41a06da9c7fd3adf8b576570089fc0df828961c1c374ea8398b5975d9ee26ad"; got != want {
		t.Errorf("public key %s, want %s", got, want)
	}
}

func TestParseJoinTokenRefusesMalformedTokens(t *testing.T) {
	good := newTestJoinToken(t).Text().ExposeString()
	id, rest, _ := strings.Cut(good, ".")
	secret, pin, _ := strings.Cut(rest, ".")
	otherPin, err := NewJoinToken(sha256.Sum256([]byte("another authority")))
	if err != nil {
		t.Fatal(err)
	}
	foreign := otherPin.Text().ExposeString()
	swapped := id + "." + pin[:joinSecretLen] + "." + pin

	tests := map[string]struct{ text, message string }{
		"empty":              {"", "1 parts"},
		"one part":           {id, "1 parts"},
		"two parts":          {id + "." + secret, "2 parts"},
		"four parts":         {good + ".x", "4 parts"},
		"dots only":          {"..", "first part, the id"},
		"no id":              {"." + secret + "." + pin, "first part, the id"},
		"id too short":       {good[1:], "first part, the id"},
		"id in capitals":     {strings.ToUpper(id) + "." + secret + "." + pin, "first part, the id"},
		"id not ASCII":       {"é" + id[2:] + "." + secret + "." + pin, "first part, the id"},
		"space before":       {" " + good, "first part, the id"},
		"secret cut":         {id + "." + secret[:joinSecretLen-1] + "." + pin, "second part, the secret"},
		"no secret":          {id + ".." + pin, "second part, the secret"},
		"secret not base64":  {id + "." + "+" + secret[1:] + "." + pin, "second part, the secret"},
		"break in secret":    {id + "." + secret[:4] + "\n" + secret[5:] + "." + pin, "second part, the secret"},
		"cut off":            {good[:len(good)-1], "third part, the pin"},
		"no pin":             {id + "." + secret + ".", "third part, the pin"},
		"newline after":      {good + "\n", "third part, the pin"},
		"newline at the end": {good[:len(good)-1] + "\n", "third part, the pin"},
		"pin not base64":     {good[:len(good)-1] + "=", "third part, the pin"},
		"another's pin":      {id + "." + secret + foreign[strings.LastIndexByte(foreign, '.'):], "checksum"},
		"another's secret":   {swapped, "checksum"},
		"very long":          {strings.Repeat("x", 1<<20), "1048576 characters"},
		"all dots":           {strings.Repeat(".", joinTokenLen), "93 parts"},
	}
	for name, test := range tests {
		token, err := ParseJoinToken(test.text)
		if !errors.Is(err, ErrMalformedToken) || !strings.Contains(err.Error(), test.message) {
			t.Errorf("%s: %v, want ErrMalformedToken with %q", name, err, test.message)
			continue
		}
		if token.ID != "" || !token.secret.Empty() {
			t.Errorf("%s: ParseJoinToken returned a token together with the error", name)
		}
		for _, part := range []string{id, secret[:8], pin[:8]} {
			if strings.Contains(err.Error(), part) {
				t.Errorf("%s: the error contains part of the token: %v", name, err)
			}
		}
	}
}

func TestEveryChangeToAJoinTokenIsDetected(t *testing.T) {
	good := newTestJoinToken(t).Text().ExposeString()
	for i := range good {
		for _, digit := range []string{"a", "b", "7", "Z", "_", "."} {
			if good[i:i+1] == digit {
				continue
			}
			if _, err := ParseJoinToken(good[:i] + digit + good[i+1:]); err == nil {
				t.Errorf("ParseJoinToken accepted the wrong character %q at position %d", digit, i)
			}
		}
		if _, err := ParseJoinToken(good[:i]); err == nil {
			t.Errorf("ParseJoinToken accepted a token truncated to %d characters", i)
		}
	}
}

func TestJoinSignatureIsInvalidIfTheSignedFieldsOrTheJoinTokenChange(t *testing.T) {
	token, other := newTestJoinToken(t), newTestJoinToken(t)
	good := testStatement(t, token)
	sig, err := token.Sign(good)
	if err != nil {
		t.Fatal(err)
	}
	if err := VerifyJoin(token.PublicKey(), good, sig); err != nil {
		t.Error(err)
	}

	changed := func(change func(*JoinStatement)) JoinStatement {
		s := good
		change(&s)
		return s
	}
	// A join token contains a pin, the hash of its CA's public key. A token with the right secret but another CA's pin must be refused.
	repinned := token
	repinned.Pin = sha256.Sum256([]byte("another authority"))
	renamed := token
	renamed.ID = other.ID
	byRepinned, err := repinned.Sign(good)
	if err != nil {
		t.Fatal(err)
	}
	tests := map[string]struct {
		key       []byte
		statement JoinStatement
		sig       []byte
	}{
		"another token's key": {other.PublicKey(), good, sig},
		"another id's key":    {renamed.PublicKey(), good, sig},
		"another pin":         {token.PublicKey(), good, byRepinned},
		"another cluster":     {token.PublicKey(), changed(func(s *JoinStatement) { s.Cluster = "c2" }), sig},
		"another token":       {token.PublicKey(), changed(func(s *JoinStatement) { s.TokenID = other.ID }), sig},
		"another node":        {token.PublicKey(), changed(func(s *JoinStatement) { s.Node = "node-b" }), sig},
		"another request":     {token.PublicKey(), changed(func(s *JoinStatement) { s.Request = testStatement(t, token).Request }), sig},
		"another HPKE key":    {token.PublicKey(), changed(func(s *JoinStatement) { s.HPKEKey = newTestWrapKey(t).Public() }), sig},
		"shifted border": {token.PublicKey(), changed(func(s *JoinStatement) {
			s.Request, s.HPKEKey = append(bytes.Clone(s.Request), s.HPKEKey[0]), s.HPKEKey[1:]
		}), sig},
		"no signature":          {token.PublicKey(), good, nil},
		"cut signature":         {token.PublicKey(), good, sig[:len(sig)-1]},
		"no key":                {nil, good, sig},
		"short key":             {token.PublicKey()[1:], good, sig},
		"key of the zero token": {JoinToken{}.PublicKey(), good, sig},
		"all zero":              {make([]byte, ed25519.PublicKeySize), good, make([]byte, ed25519.SignatureSize)},
	}
	for name, test := range tests {
		if err := VerifyJoin(test.key, test.statement, test.sig); err == nil {
			t.Errorf("%s: the signature verified, want an error", name)
		}
	}

	refused := map[string]struct {
		token     JoinToken
		statement JoinStatement
		message   string
	}{
		"zero token":       {JoinToken{ID: token.ID, Pin: testPin}, good, "no secret"},
		"another token":    {other, good, "names token"},
		"no cluster":       {token, changed(func(s *JoinStatement) { s.Cluster = "" }), "cluster id"},
		"no node":          {token, changed(func(s *JoinStatement) { s.Node = "" }), "node id"},
		"bad node":         {token, changed(func(s *JoinStatement) { s.Node = "a/b" }), "node id"},
		"no token":         {token, changed(func(s *JoinStatement) { s.TokenID = "" }), "token id"},
		"no request":       {token, changed(func(s *JoinStatement) { s.Request = nil }), "request"},
		"huge request":     {token, changed(func(s *JoinStatement) { s.Request = make([]byte, maxRequest+1) }), "request"},
		"no HPKE key":      {token, changed(func(s *JoinStatement) { s.HPKEKey = nil }), "HPKE"},
		"huge HPKE key":    {token, changed(func(s *JoinStatement) { s.HPKEKey = make([]byte, maxHPKEKey+1) }), "HPKE"},
		"very long fields": {token, JoinStatement{Cluster: strings.Repeat("c", 1<<20), Node: "n", TokenID: token.ID}, "cluster id"},
	}
	for name, test := range refused {
		if _, err := test.token.Sign(test.statement); err == nil || !strings.Contains(err.Error(), test.message) || len(err.Error()) > 500 {
			t.Errorf("%s: %.600v, want an error with %q", name, err, test.message)
		}
	}
}

func FuzzParseJoinToken(f *testing.F) {
	good := newTestJoinToken(f).Text().ExposeString()
	f.Add(good)
	f.Add(good[:len(good)-4])
	f.Add("..")
	f.Add("")
	f.Fuzz(func(t *testing.T, text string) {
		token, err := ParseJoinToken(text)
		if err != nil {
			if !errors.Is(err, ErrMalformedToken) || token.ID != "" || (len(text) > 3 && len(text) < 1000 && strings.Contains(err.Error(), text) &&
				strings.ContainsAny(text, ".")) {
				t.Fatalf("ParseJoinToken(%q) = %v, want ErrMalformedToken without a token or the input text", text, err)
			}
			return
		}
		if token.Text().ExposeString() != text {
			t.Fatalf("ParseJoinToken accepted the non-canonical text %q", text)
		}
	})
}
