package manifest

import (
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

const (
	randomKey = "7Hq2mZ9xW4pL8vB3nR6t"
	hexKey    = "0a1b2c3d4e5f60718293a4b5c6d7e8f9"
	issuedKey = "dapi" + hexKey
	tenantID  = "550e8400-e29b-41d4-a716-446655440000"
)

func TestKeysAreToldFromIDsAndNames(t *testing.T) {
	header := CredentialSpec{Grant: raftfsm.GrantStatic, Header: StaticHeader{Name: "X-Other", Value: StoredSecret()}}
	oauth := CredentialSpec{Grant: raftfsm.GrantAuthorizationCode}
	for _, test := range []struct {
		path, header, value string
		credential          CredentialSpec
		isKey               bool
	}{
		{path: "/fc-" + hexKey + "/v2/mcp", credential: header, isKey: true},
		{path: "/s/" + randomKey + "%3D/mcp", credential: header, isKey: true},
		{path: "/" + hexKey + "/mcp?tools=all", isKey: true},
		{path: "/{" + randomKey + "}/mcp", isKey: true},
		{path: "/" + issuedKey + "/mcp", credential: oauth, isKey: true},
		{header: "x-api-key", value: tenantID, credential: oauth, isKey: true},
		{header: "X-Auth", value: randomKey, isKey: true},
		{header: "X-Backend", value: "Bearer " + randomKey, isKey: true},

		{path: "/" + tenantID + "/mcp"},
		{path: "/customer-" + tenantID + "/mcp"},
		{path: "/accounts/" + hexKey + "/mcp"},
		{path: "/v1/org_" + randomKey},
		{path: "/genie/" + hexKey, credential: header},
		{path: "/genie/" + hexKey + "?api_key=[hidden]"},
		{path: "/servers/" + randomKey, credential: oauth},
		{path: "/SalesforceMCPServerV2/SALESANALYTICSPROD/2025-06-18/customerrelationshipmanagement"},
		{header: "X-Api-Version", value: "2025-06-18"},
		{header: "X-Tenant-Id", value: tenantID},
		{header: "X-Auth-Tenant", value: tenantID},
		{header: "X-Key-Id", value: randomKey},
		{header: "Idempotency-Key", value: tenantID},
		{header: "X-Project-Key", value: "SALES"},
	} {
		u := Upstream{Envelope: Envelope{APIVersion: APIVersion, Kind: KindUpstream, Metadata: Metadata{Name: "u"}}}
		u.Spec = UpstreamSpec{URL: "https://u.example" + test.path, Credential: test.credential}
		if test.header != "" {
			u.Spec.PlainHeaders = map[string]string{test.header: test.value}
		}
		problems := u.Spec.CheckNewKeys(nil)
		if text := problems.Error(); (text != "") != test.isKey || strings.Contains(text, randomKey) || strings.Contains(text, hexKey) {
			t.Errorf("%s%s: got the problems %q, want some only for a key (%t), and without it", test.path, test.header, text, test.isKey)
		}
		isSealable := test.isKey && (test.header != "" || test.credential.Grant != oauth.Grant)
		if notes := u.Spec.SealNewKeys(nil); (notes != nil) != isSealable {
			t.Errorf("%s%s: sealing returned %q, want a note only if there is a key to seal (%t)", test.path, test.header, notes, isSealable)
		}
		if problems := append(u.Validate(), u.Spec.CheckNewKeys(nil)...); isSealable && len(problems) > 0 {
			t.Errorf("%s%s: the sealed document has the problems %v", test.path, test.header, problems)
		}
		if test.credential.Grant == "" && (u.Spec.Credential.Grant == raftfsm.GrantStatic) != isSealable {
			t.Errorf("%s%s: the grant is %q after sealing, want static only with a key", test.path, test.header, u.Spec.Credential.Grant)
		}
	}
}

func TestSealedKeyReplacesTheStoredOneInItsPlace(t *testing.T) {
	s := UpstreamSpec{URL: "https://u.example/" + hexKey + "/mcp", PlainHeaders: map[string]string{"x-api-key": randomKey}}
	s.Credential = CredentialSpec{Grant: raftfsm.GrantStatic, Path: []StaticHeader{{Name: "token", Value: StoredSecret()}}}
	s.SealNewKeys(nil)
	c := &s.Credential
	if s.URL != "https://u.example/{token}/mcp" || len(c.Path) != 1 || c.Path[0].Value.Value().ExposeString() != hexKey {
		t.Errorf("got %s with %d keys in the path, want the new key as {token}", s.URL, len(c.Path))
	}
	c.Headers[0].Value = StoredSecret()
	s.PlainHeaders["X-Api-Key"] = issuedKey
	if s.SealNewKeys(nil); len(c.Headers) != 1 || c.Headers[0].Value.Value().ExposeString() != issuedKey {
		t.Errorf("got %d headers, want one with the new key", len(c.Headers))
	}
}
