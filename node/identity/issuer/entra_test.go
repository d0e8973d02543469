package issuer

import (
	"testing"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestEntraV1IssuerMatchesOnlyTheProviderOfTheSameTenant(t *testing.T) {
	const tenant = "0a21f0f2-0000-4000-8000-000000000001"
	for _, test := range []struct {
		provider, issuer string
		want             bool
	}{
		{"https://login.microsoftonline.com/" + tenant + "/v2.0", "https://sts.windows.net/" + tenant + "/", true},
		{"https://login.microsoftonline.com/" + tenant + "/v2.0", "https://sts.windows.net/other/", false},
		{"https://login.microsoftonline.com/" + tenant + "/v2.0", "https://sts.chinacloudapi.cn/" + tenant + "/", false},
		{"https://login.partner.microsoftonline.cn/" + tenant + "/v2.0", "https://sts.chinacloudapi.cn/" + tenant + "/", true},
		{"https://login.microsoftonline.com//v2.0", "https://sts.windows.net//", false},
		{"https://login.example/" + tenant + "/v2.0", "https://sts.windows.net/" + tenant + "/", false},
	} {
		if got := IsTenant(&raftfsm.IdentityProvider{Issuer: test.provider}, test.issuer); got != test.want {
			t.Errorf("IsTenant(%s, %s) = %t, want %t", test.provider, test.issuer, got, test.want)
		}
	}
}
