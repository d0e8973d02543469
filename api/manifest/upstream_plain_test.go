package manifest

import (
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func TestNonSecretHeadersOfAnUpstreamAreValidated(t *testing.T) {
	for _, test := range []struct{ name, value, want string }{
		{"X-MCP-Tools", "get_me, search", ""},
		{"User-Agent", "corp/1", ""},
		{"authorization", "a", "carries a secret"},
		{"Cookie", "a", "carries a secret"},
		{"Mcp-Session-Id", "a", "set by the gateway"},
		{"Transfer-Encoding", "a", "set by the gateway"},
		{"a b", "a", "not a valid header name"},
		{"x-key", "a", "also in spec.credential"},
		{"x-token", "a", "also in spec.credential"},
		{"x-tenant", "a", "also in spec.passHeaders"},
		{"x-amz-date", "a", "part of the signature"},
		{"x-other", "a", "listed twice"},
		{"X-A", "", "is empty"},
		{"X-A", "a\r\nX-B: b", "line breaks"},
		{"X-A", strings.Repeat("a", maxPlainValueBytes+1), "larger than"},
	} {
		s := UpstreamSpec{
			PlainHeaders: map[string]string{"X-Other": "a", test.name: test.value}, PassHeaders: []string{"X-Tenant"},
			Credential: CredentialSpec{
				Grant: raftfsm.GrantAWSSigV4, Headers: []StaticHeader{{Name: "X-Key"}}, TokenHeader: TokenHeader{Name: "X-Token"},
			},
		}
		var p Problems
		s.validatePlainHeaders(&p)
		if (len(p) == 0) != (test.want == "") || (len(p) > 0 && !strings.Contains(p[0].Message, test.want)) {
			t.Errorf("header %q: got the problems %v, want %q", test.name, p, test.want)
		}
	}
}

func TestPossibleKeyInANonSecretHeaderGetsAWarning(t *testing.T) {
	const key = "7Hq2mZ9xW4pL8vB3nR6t"
	u := Upstream{Spec: UpstreamSpec{PlainHeaders: map[string]string{"X-Secret-Id": key, "X-Project": key, "X-Auth-Mode": "basic"}}}
	if got := u.Warnings(); len(got) != 1 || !strings.Contains(got[0], "X-Secret-Id") || strings.Contains(got[0], key) {
		t.Errorf("the warnings are %q, want one about X-Secret-Id without its value", got)
	}
}

func TestWarningNamesOnlyTheURLParametersThatAreNotMaskedInResponses(t *testing.T) {
	u := Upstream{Spec: UpstreamSpec{URL: "https://a.example/?code=7Hq2mZ9xW4pL8vB3nR6t&project=a&bare&kept=[hidden]&key=short&project=b"}}
	if got, want := u.MaskingNote(), "responses: project, key;"; !strings.Contains(got, want) {
		t.Errorf("the note is %q, want %q in it", got, want)
	}
}
