package oauthmeta

import (
	"net/http"
	"reflect"
	"strings"
	"testing"
)

func TestParseChallengeReadsWWWAuthenticateParameters(t *testing.T) {
	const at = "https://mcp.example/.well-known/oauth-protected-resource"
	tests := map[string]struct {
		lines []string
		want  Challenge
	}{
		"none":              {nil, Challenge{}},
		"empty":             {[]string{""}, Challenge{}},
		"another":           {[]string{`Basic realm="x", error="y"`}, Challenge{}},
		"Cloudflare Access": {[]string{`Cloudflare-Access resource_metadata="` + at + `"`}, Challenge{Bearer: true, ResourceMetadata: at}},
		"bare":              {[]string{`Bearer`}, Challenge{Bearer: true}},
		"specification": {[]string{`Bearer resource_metadata="` + at + `", scope="files:read"`}, Challenge{
			true, at, []string{"files:read"}, "", "", "",
		}},
		"insufficient": {
			[]string{`Bearer error="insufficient_scope", scope="a b", resource_metadata="` + at + `", error_description="Write \"it\", please"`},
			Challenge{true, at, []string{"a", "b"}, "insufficient_scope", `Write "it", please`, ""},
		},
		"any case":           {[]string{`bEARER Scope="a", ERROR=invalid_token`}, Challenge{true, "", []string{"a"}, "invalid_token", "", ""}},
		"spaces":             {[]string{" ,\t, Bearer   scope \t= \"a\" ,, error = x\t"}, Challenge{true, "", []string{"a"}, "x", "", ""}},
		"no commas":          {[]string{`Bearer scope="a" error="x"`}, Challenge{true, "", []string{"a"}, "x", "", ""}},
		"after another":      {[]string{`Basic realm="a, Bearer scope=\"x\"", Bearer scope="a"`}, Challenge{true, "", []string{"a"}, "", "", ""}},
		"before another":     {[]string{`Bearer scope="a", DPoP error="x", algs="ES256"`}, Challenge{true, "", []string{"a"}, "", "", ""}},
		"after a token68":    {[]string{`Negotiate YWJj/+==, Bearer scope="a"`}, Challenge{true, "", []string{"a"}, "", "", ""}},
		"after a bare one":   {[]string{`Negotiate, Bearer scope="a"`}, Challenge{true, "", []string{"a"}, "", "", ""}},
		"token68 of its own": {[]string{`Bearer scope=, error="x"`}, Challenge{true, "", nil, "x", "", ""}},
		"lines": {[]string{`Basic realm="x"`, `Bearer error="x"`, `Bearer scope="a"`}, Challenge{
			true, "", []string{"a"}, "x", "", "",
		}},
		"a line starts anew": {[]string{`Bearer`, `scope="a"`}, Challenge{Bearer: true}},
		"first holds":        {[]string{`Bearer scope="a", scope="b", Bearer scope="c"`}, Challenge{true, "", []string{"a"}, "", "", ""}},
		"unquoted URL":       {[]string{`Bearer resource_metadata=` + at + `, error=x`}, Challenge{true, at, nil, "x", "", ""}},
		"no end of a quote":  {[]string{`Bearer error="x", scope="a`, `Bearer error_description="d"`}, Challenge{true, "", nil, "x", "d", ""}},
		"escape at the end":  {[]string{`Bearer scope="a\`}, Challenge{Bearer: true}},
		"escaped":            {[]string{`Bearer scope="\a\:b"`}, Challenge{true, "", []string{"a:b"}, "", "", ""}},
		"garbage":            {[]string{`@@@ Bearer scope="a"`, "Bearer \x00 scope=a"}, Challenge{Bearer: true}},
		"odd scopes":         {[]string{`Bearer scope="a  a \\ ` + "b\u00e9 c\""}, Challenge{true, "", []string{"a", "c"}, "", "", ""}},
		"empty scope":        {[]string{`Bearer scope="", scope="a"`}, Challenge{true, "", []string{"a"}, "", "", ""}},
		"odd error": {[]string{`Bearer error="a b", error_description="` + "\u00e9\x1b[1m\""}, Challenge{
			true, "", nil, "", "[1m", "",
		}},
		"long error": {[]string{`Bearer error="` + strings.Repeat("e", 65) + `"`}, Challenge{Bearer: true}},
		"long description": {
			[]string{`Bearer error_description="` + strings.Repeat("d", 400) + `"`},
			Challenge{Bearer: true, ErrorDescription: strings.Repeat("d", 300) + "..."},
		},
		"claims (Graph)": {
			[]string{`Bearer realm="", error="insufficient_claims", claims="eyJhY2Nlc3NfdG9rZW4iOnsibmJmIjp7ImVzc2VudGlhbCI6dHJ1ZX19fQ=="`},
			Challenge{Bearer: true, Error: "insufficient_claims", Claims: `{"access_token":{"nbf":{"essential":true}}}`},
		},
		"claims that are none":  {[]string{`Bearer claims="eyJh"`, `Bearer claims="?"`}, Challenge{Bearer: true}},
		"long URL":              {[]string{`Bearer resource_metadata="https://` + strings.Repeat("d", 2048) + `"`}, Challenge{Bearer: true}},
		"long line":             {[]string{`Bearer scope="a",` + strings.Repeat(" ", 8<<10)}, Challenge{}},
		"too many lines":        {append(make([]string, 16), `Bearer scope="a"`), Challenge{}},
		"a name without scheme": {[]string{`scope="a"`}, Challenge{}},
	}
	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			header := http.Header{}
			for _, line := range test.lines {
				header.Add("www-authenticate", line)
			}
			if got := ParseChallenge(header); !reflect.DeepEqual(got, test.want) {
				t.Errorf("got %+v, want %+v", got, test.want)
			}
		})
	}
}

func FuzzParseChallenge(f *testing.F) {
	f.Add(`Bearer resource_metadata="https://a/b", scope="a b"`, `Basic realm="x, Bearer"`)
	f.Add(`Negotiate abc==, Bearer error="insufficient_scope"`, `Bearer error_description="\"`)
	f.Fuzz(func(t *testing.T, first, second string) {
		c := ParseChallenge(http.Header{"Www-Authenticate": {first, second}})
		if !c.Bearer && !reflect.DeepEqual(c, Challenge{}) {
			t.Errorf("parsed %+v without a Bearer challenge, want the zero value", c)
		}
		if len(c.ResourceMetadata) > MaxURLBytes || len(c.Scopes) > maxScopes || len(c.Error) > maxErrorBytes ||
			len(c.ErrorDescription) > 303 {
			t.Errorf("the parsed challenge %+v exceeds a size limit", c)
		}
		for _, scope := range c.Scopes {
			if !isScope(scope) {
				t.Errorf("the invalid scope %q was accepted", scope)
			}
		}
		if strings.Trim(
			c.ErrorDescription, " !\"#$%&'()*+,-./0123456789:;<=>?@ABCDEFGHIJKLMNOPQRSTUVWXYZ[\\]^_`abcdefghijklmnopqrstuvwxyz{|}~",
		) != "" {
			t.Errorf("the description %q has characters other than printable ASCII", c.ErrorDescription)
		}
	})
}

// FuzzQuotedValue puts arbitrary text into a quoted parameter of a WWW-Authenticate header. Both that parameter and the
// next one must be parsed correctly.
func FuzzQuotedValue(f *testing.F) {
	f.Add(`a "b" \c, Bearer scope="d"`)
	f.Fuzz(func(t *testing.T, text string) {
		quoted := strings.NewReplacer(`\`, `\\`, `"`, `\"`).Replace(text)
		line := `Basic realm="` + quoted + `", Bearer error_description="` + quoted + `", error="e"`
		if len(line) > maxChallengeBytes {
			t.Skip()
		}
		c := ParseChallenge(http.Header{"Www-Authenticate": {line}})
		want := Challenge{Bearer: true, Error: "e", ErrorDescription: Sanitize(text)}
		if !reflect.DeepEqual(c, want) {
			t.Errorf("got %+v, want %+v", c, want)
		}
	})
}

func TestInsufficientScopeChallengeIsRecognized(t *testing.T) {
	for line, want := range map[string]bool{
		`Bearer error="insufficient_scope"`: true, `Bearer error="invalid_token"`: false, `Bearer`: false,
	} {
		if got := ParseChallenge(http.Header{"Www-Authenticate": {line}}).InsufficientScope(); got != want {
			t.Errorf("InsufficientScope for %s = %t, want %t", line, got, want)
		}
	}
}
