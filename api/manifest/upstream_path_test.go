package manifest

import (
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/crypto"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestOnlySegmentsThatLookLikeKeysAreSealed(t *testing.T) {
	const key, id = "fc-0a1b2c3d4e5f60718293a4b5c6d7e8f9", "550e8400-e29b-41d4-a716-446655440000"
	header := CredentialSpec{Grant: raftfsm.GrantStatic, Header: StaticHeader{Name: "X-Key", Value: NewSecret(crypto.SecretString("value"))}}
	for _, test := range []struct {
		path       string
		credential CredentialSpec
		want       string // empty if nothing is sealed
	}{
		{"/" + key + "/v2/mcp?tools=all", CredentialSpec{}, "/{key}/v2/mcp?tools=all"},
		{"/a%2Fb/" + key + "/" + id, CredentialSpec{}, "/a%2Fb/{key}/{key2}"},
		{"/s/ZDQ4YjE3NzktOWFiMy00Yw%3D%3D/mcp", header, "/s/{key}/mcp"},
		{"/" + id + "/mcp", header, ""},
		{"/" + id + "/mcp?api_key=a", CredentialSpec{}, ""},
		{"/" + key + "/mcp", CredentialSpec{Grant: raftfsm.GrantAuthorizationCode}, ""},
		{"/api/2025-06-18/servers/accounting-production-eu/mcp", CredentialSpec{}, ""},
		{"", CredentialSpec{}, ""},
	} {
		const origin = "https://0a1b2c3d4e5f60718293a4b5c6d7e8f9.example"
		u := Upstream{Envelope: Envelope{APIVersion: APIVersion, Kind: KindUpstream, Metadata: Metadata{Name: "crawler"}}}
		u.Spec = UpstreamSpec{URL: origin + test.path, Credential: test.credential}
		if advice := u.Spec.KeyAdvice().Error(); (advice != "") != (test.want != "") || strings.Contains(advice, key) {
			t.Errorf("%s: the advice is %q, want one only for a key, and without it", test.path, advice)
		}
		if u.Spec.SealPathKeys(); u.Spec.URL == origin+test.path && test.want == "" {
			continue
		}
		if problems := u.Validate(); u.Spec.URL != origin+test.want || len(problems) > 0 || u.Spec.KeyAdvice() != nil {
			t.Errorf("%s becomes %s with the problems %v, want %s", test.path, u.Spec.URL, problems, test.want)
		}
	}
}

func TestKeyInThePathNeedsAPlaceAndCannotLeaveItsSegment(t *testing.T) {
	for _, test := range []struct{ url, name, value, want string }{
		{"https://a.example/mcp", "key", "0123456789ab", "has no place"},
		{"https://a.example/{key}?b={key}", "key", "0123456789ab", "has no place"},
		{"https://a.example/{a b}", "a b", "0123456789ab", "must be a word"},
		{"https://a.example/{key}", "key", "../../administration", "contains a slash"},
		{"https://a.example/{key}", "key", "..", "cannot be masked"},
	} {
		var problems Problems
		s := UpstreamSpec{URL: test.url}
		s.Credential.Path = []StaticHeader{{Name: test.name, Value: NewSecret(crypto.SecretString(test.value))}}
		if s.validatePathKeys(&problems); !strings.Contains(problems.Error(), test.want) {
			t.Errorf("%s with %s=%s: got %q, want %q", test.url, test.name, test.value, problems.Error(), test.want)
		}
	}
}
