package identity

import (
	"testing"
	"time"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/node/identity/issuer"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestGoogleAccountMustBelongToTheHostedDomain(t *testing.T) {
	for _, test := range []struct {
		wanted, claim string
		isAdmitted    bool
	}{
		{"", "", true},
		{"corp.example", "Corp.example", true},
		{"*", "other.example", true},
		{"corp.example", "", false},
		{"corp.example", "other.example", false},
		{"*", "", false},
	} {
		p := &raftfsm.IdentityProvider{Issuer: "https://accounts.google.com", AuthorizeParams: map[string]string{"hd": test.wanted}}
		claims := map[string]jsontext.Value{"sub": []byte(`"ann"`), "hd": []byte(`"` + test.claim + `"`)}
		if _, err := readProviderToken(p, &issuer.Token{Subject: "ann", Issued: time.Now(), Claims: claims}); (err == nil) != test.isAdmitted {
			t.Errorf("%+v: got %v, want the user admitted = %t", test, err, test.isAdmitted)
		}
	}
}
