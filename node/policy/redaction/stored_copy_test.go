package redaction

import (
	"slices"
	"strings"
	"testing"
)

func TestStoredCopyLosesItsSecretsWhateverItsForm(t *testing.T) {
	secret := newMint().text(16)
	for _, test := range []struct {
		content string
		known   []string
	}{
		{`{"role":"reader","password":"§","again":"§"}`, nil},
		{`{"content":[{"type":"image","data":"AAAA"},{"type":"text","text":"DB_PASSWORD=§"}]}`, nil},
		{`{"a":1,"a":2,"password":"§"}`, nil},
		{`{"content":[{"type":"text","text":"A=1\nDB_PASSWORD=§\nthe rest is cut o`, nil},
		{`{"message":"admin: the token § lacks a scope"}`, []string{secret, "admin"}},
		{`the token § lacks a scope`, []string{secret}},
	} {
		masked, found := MaskSecrets([]byte(strings.ReplaceAll(test.content, "§", secret)), test.known)
		if want := strings.ReplaceAll(test.content, "§", "[secret]"); string(masked) != want || !slices.Contains(found, secret) {
			t.Errorf("got %s with the secrets %q, want %s", masked, found, want)
		}
	}
	const plain = `{ "limit": 1.50, "q": "a\u003cb" }`
	if masked, found := MaskSecrets([]byte(plain), []string{secret}); string(masked) != plain || found != nil {
		t.Errorf("got %s with the secrets %q, want it unchanged", masked, found)
	}
}
