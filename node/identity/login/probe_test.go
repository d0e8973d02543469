package login

import (
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestProviderCheckSuggestsTheIssuerURLWhenGivenTheMetadataURL(t *testing.T) {
	const want = "http://127.0.0.1:0/realms/corp"
	_, err := Probe(t.Context(), &raftfsm.IdentityProvider{Issuer: want + "/.well-known/openid-configuration"})
	if err == nil || !strings.HasSuffix(err.Error(), "probably "+want) {
		t.Errorf("Probe returned %v, want an error that suggests %s", err, want)
	}
}
