package resourceuri

import (
	"strings"
	"testing"
)

func TestAccessRulesApplyToBothTheRawAndTheNormalizedResourceURI(t *testing.T) {
	rule := func(form string) Verdict {
		switch {
		case strings.HasSuffix(form, "/key%20file"):
			return Forbidden
		case strings.HasPrefix(form, "file:///public/"), form == "file:///a b", form == "https://example.com", form == "not a URL":
			return Allowed
		}
		return Unmatched
	}
	for uri, want := range map[string]bool{
		"file:///public/a": true, "file:///public/x/../a": true, "file:///a b": true, "https://example.com": true, "not a URL": true,
		"file:///public/../secret": false, "file:///public/%2E%2E/secret": false, "file:///secret/../public/a": false,
		"file:///public/key file": false,
	} {
		if got := Parse(uri).IsAllowed(rule); got != want {
			t.Errorf("%s is allowed: %v, want %v", uri, got, want)
		}
	}
}

func FuzzForbiddingEitherFormRefuses(f *testing.F) {
	f.Add("file:///a/../b c")
	f.Fuzz(func(t *testing.T, text string) {
		uri := Parse(text)
		for _, forbidden := range []string{uri.sent, uri.normal} {
			if uri.IsAllowed(func(form string) Verdict { return map[bool]Verdict{true: Forbidden, false: Allowed}[form == forbidden] }) {
				t.Errorf("%q is allowed although %q is forbidden", text, forbidden)
			}
		}
	})
}
