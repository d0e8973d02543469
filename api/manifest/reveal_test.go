package manifest

import (
	"strings"
	"testing"
)

// A node of 0.6.0 refuses unknown fields, and the encoder of requests writes false despite omitempty.
func TestRequestOmitsUnsetFieldsThatThePreviousReleaseLacks(t *testing.T) {
	for field, r := range map[string]Resource{
		`"everyone"`:                     &Policy{Spec: PolicySpec{Allow: []Rule{{Agents: []string{"A"}}}}},
		`"machineTokensWithoutAudience"`: &IdentityProvider{Spec: IdentityProviderSpec{Issuer: "https://idp.example"}},
	} {
		if text, err := Reveal(r); err != nil || strings.Contains(string(text), field) {
			t.Errorf("got %s (err %v), want a document without %s", text, err, field)
		}
	}
}
