package credential

import (
	"slices"
	"testing"

	"github.com/sallyport-gateway/sallyport/crypto"
)

func TestCredentialListsItsHeaderAndQuerySecrets(t *testing.T) {
	const query = "api_key=correct-horse&project=accounting-2026&YmFyZSBrZXkgaGVyZQ==&code=7Hq2mZ9x+W4pL8vB3nR6t"
	c := Credential{
		Header: []Field{{"Authorization", crypto.SecretString("Bearer t")}},
		Query:  crypto.SecretString("app=a%26b"),
		URL:    crypto.SecretString(query),
	}
	if got := c.Authorization().Query; got != query+"&app=a%26b" {
		t.Errorf("the query is %s, want the original query in its order and encoding", got)
	}
	var got []string
	for _, s := range c.Secrets() {
		got = append(got, s.ExposeString())
	}
	want := []string{"Bearer t", "a&b", "correct-horse", "YmFyZSBrZXkgaGVyZQ==", "7Hq2mZ9x W4pL8vB3nR6t", "7Hq2mZ9x+W4pL8vB3nR6t"}
	if !slices.Equal(got, want) {
		t.Errorf("secrets to mask = %q, want %q", got, want)
	}
	other := c
	other.URL = crypto.SecretString("api_key=k2")
	if !c.Equal(c) || c.Equal(other) {
		t.Error("Equal does not compare credentials by what they add to a request")
	}
}
