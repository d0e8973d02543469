package prefix

import (
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/internal/mcp/toolname"
)

func TestEveryResourceURIInAMessageIsPrefixed(t *testing.T) {
	for _, test := range []struct{ in, want string }{
		{`{"result":{"contents":[{"uri":"file:///a"}]}}`, `"crm+file:///a"`},
		{`{"result":{"messages":[{"content":{"resource":{"uri":"file:///a"}}}]}}`, `"crm+file:///a"`},
		{`{"result":{"content":[{"\u0075ri":"file:///a"}]}}`, `"crm+file:///a"`},
		{`{"result":{"_meta":{"ui":{"resourceUri":"ui://chart"}}}}`, `"ui://crm+chart"`},
		{`{"method":"notifications/resources/updated","params":{"uri":"file:///a"}}`, `"crm+file:///a"`},
		{`{"result":{"structuredContent":{"uri":"file:///a"}}}`, `"file:///a"`},
	} {
		if got := string(Message([]byte(test.in), "crm")); !strings.Contains(got, test.want) {
			t.Errorf("Message(%s) = %s, want it to contain %s", test.in, got, test.want)
		}
	}
}

func TestPrefixingLimitsItsRecursionDepth(t *testing.T) {
	for depth, wantPrefix := range map[int]bool{maxDepth - 1: true, maxDepth: false, 400: false} {
		body := `{"result":` + strings.Repeat(`{"content":`, depth) + `{"uri":"x"}` + strings.Repeat("}", depth+1)
		if got := strings.Contains(string(Message([]byte(body), "crm")), "crm+x"); got != wantPrefix {
			t.Errorf("a URI %d levels below the result is prefixed: %v, want %v", depth, got, wantPrefix)
		}
	}
}

func FuzzNamesAndURIs(f *testing.F) {
	for _, seed := range []string{"get", "a b", "ui://view", "file:///a+b", strings.Repeat("x", 70)} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, name string) {
		if name == "" || name == ViewScheme {
			return
		}
		if upstream, uri, ok := SplitURI(URI("crm", name)); !ok || upstream != "crm" || uri != name {
			t.Errorf("the URI %q splits into %q at %q, want the same URI at crm", name, uri, upstream)
		}
		prefixed := Name("crm", name)
		upstream, rest, _ := SplitName(prefixed)
		if upstream != "crm" || len(prefixed) > 44 || (rest != name && !toolname.MayBeShortened(prefixed)) {
			t.Errorf("the name %q became %q, want a short name that leads back to it", name, prefixed)
		}
	})
}
