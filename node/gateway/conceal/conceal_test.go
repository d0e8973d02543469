package conceal

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"math/rand/v2"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/sallyport-gateway/sallyport/crypto"
)

const token = "k3y/With+Signs~and.more_0f-them"

func holding(headers ...string) *Secrets {
	secrets := make([]crypto.Secret, len(headers))
	for i, h := range headers {
		secrets[i] = crypto.SecretString(h)
	}
	return New(secrets...)
}

// inJSON returns text as a JSON string, without the quotes.
func inJSON(text string) string {
	out, err := json.Marshal(text)
	if err != nil {
		panic(err)
	}
	return string(out[1 : len(out)-1])
}

func eachByte(format string) func(string) string {
	return func(text string) string {
		var out strings.Builder
		for i := range len(text) {
			fmt.Fprintf(&out, format, text[i])
		}
		return out.String()
	}
}

func slashesEscaped(text string) string { return strings.ReplaceAll(inJSON(text), "/", `\/`) }

// writings are the encodings of a secret that must be masked completely.
var writings = map[string]func(string) string{
	"as it is":                  func(s string) string { return s },
	"in a URL":                  url.QueryEscape,
	"in a path":                 url.PathEscape,
	"percent-encoded":           eachByte("%%%02X"),
	"in lower case":             eachByte("%%%02x"),
	"in JSON":                   inJSON,
	"with slashes escaped":      slashesEscaped,
	"in JSON in JSON":           func(s string) string { return inJSON(slashesEscaped(s)) },
	"in JSON in JSON in JSON":   func(s string) string { return inJSON(inJSON(slashesEscaped(s))) },
	"as code points":            eachByte(`\u%04x`),
	"as code points in JSON":    eachByte(`\\u%04X`),
	"percent-encoded in a JSON": func(s string) string { return slashesEscaped(url.PathEscape(s)) },
}

func TestSecretsAreMaskedInEveryEncoding(t *testing.T) {
	for name, write := range writings {
		t.Run(name, func(t *testing.T) {
			written := write(token)
			want := `{"text":"Authorization: Bearer ` + strings.Repeat("*", len(written)) + `","n":1}`
			text := `{"text":"Authorization: Bearer ` + written + `","n":1}`
			if got := string(holding("Bearer " + token).Mask([]byte(text))); got != want {
				t.Errorf("masking %s\ngot  %s\nwant %s", text, got, want)
			}
		})
	}
}

func TestSecretsInBase64AreOverwritten(t *testing.T) {
	secrets := holding("Bearer " + token)
	for name, encoding := range map[string]*base64.Encoding{
		"standard": base64.StdEncoding, "standard without padding": base64.RawStdEncoding,
		"URL": base64.URLEncoding, "URL without padding": base64.RawURLEncoding,
	} {
		for before := range 4 {
			for after := range 4 {
				text := encoding.EncodeToString([]byte("{{{{"[:before] + token + "}}}}"[:after]))
				got := strings.Trim(string(secrets.Mask([]byte(text))), "=")
				// The Base64 characters at either end of the secret may also encode bits of the neighbouring bytes, so only the
				// characters between them are masked.
				from, to := (before*8+5)/6, (before+len(token))*8/6
				if want := text[:from] + strings.Repeat("*", to-from) + strings.TrimRight(text[to:], "="); got != want {
					t.Errorf("%s, %d bytes before and %d after: %s became %s, want %s", name, before, after, text, got, want)
				}
			}
		}
	}
}

func TestBase64EncodedHeaderSecretIsMaskedInItsDecodedForm(t *testing.T) {
	for value, want := range map[string]string{
		"-----BEGIN\nfirstLineOfKey\nsecondLineOfKey\n": `-----BEGIN\n**************\n***************\n`,
		"longpässword": "*************",
	} {
		encoded := "=?base64?" + base64.StdEncoding.EncodeToString([]byte(value)) + "?="
		for _, header := range []string{encoded, "Bearer " + encoded} {
			if got := string(holding(header).Mask([]byte(inJSON(value)))); got != want {
				t.Errorf("with the header %s, %q became %s, want %s", header, value, got, want)
			}
		}
	}
}

func TestSecretPartOfAHeaderIsMasked(t *testing.T) {
	basic := func(pair string) string { return "Basic " + base64.StdEncoding.EncodeToString([]byte(pair)) }
	tests := map[string]struct{ header, text, want string }{
		"what follows a scheme":          {"Bearer abcdefghijkl", "Bearer abcdefghijkl", "Bearer ************"},
		"all without a scheme":           {"abcdefghijkl", "X-Api-Key: abcdefghijkl", "X-Api-Key: ************"},
		"all of several words":           {"my long passphrase", "my long passphrase", "******************"},
		"short":                          {"Bearer abcdefghijk", "Bearer abcdefghijk", "Bearer abcdefghijk"},
		"none":                           {"", "Bearer abcdefghijk", "Bearer abcdefghijk"},
		"Basic as it is":                 {basic("me:longpassword"), basic("me:longpassword"), "Basic ********************"},
		"the password of Basic":          {basic("me:longpassword"), `{"me":"longpassword"}`, `{"me":"************"}`},
		"a short password with its user": {basic("someone:short"), "someone:short, someone, short", "*************, someone, short"},
		"a key in the place of a user":   {basic("sk_live_12345:"), "key sk_live_12345", "key *************"},
		"a key beside an X":              {basic("sk_live_12345:X"), "key sk_live_12345", "key *************"},
		"a parameter":                    {"Token token=abcdefghijkl", "key abcdefghijkl", "key ************"},
		"a quoted parameter":             {`T a,access_token="abcdefghijkl="`, "access_token abcdefghijkl", "access_token ************"},
		"quoted words":                   {`Token token="my long passphrase"`, "my long passphrase", "******************"},
		"a key after an account":         {"token account:abc#def$ghi:jkl", "key abc#def$ghi:jkl", "key ***************"},
		"a key before an account":        {"abcdefghijkl=:account", "abcdefghijkl of account", "************ of account"},
		"a key after an email address":   {"ann@corp.example:abcdefghijkl", "ann@corp.example abcdefghijkl", "ann@corp.example ************"},
		"cookies":                        {"theme=dark; session=abcdefghijkl; b=1", "dark abcdefghijkl", "dark ************"},
		"a percent-encoded cookie":       {"sid=s%3Aabcdefghijkl", "key abcdefghijkl", "key ************"},
		"an unknown separator":           {"Bearer 17|abcdefghijkl", "key abcdefghijkl", "key ************"},
		"Basic that is no Base64":        {"Basic not.base64.at.all", "not.base64.at.all", "*****************"},
	}
	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			if got := string(holding(test.header).Mask([]byte(test.text))); got != test.want {
				t.Errorf("%q became %q, want %q", test.text, got, test.want)
			}
		})
	}
}

func FuzzKeyIsMaskedWhateverSurroundsIt(f *testing.F) {
	f.Add("Token a=b,", `"; x=y`)
	f.Fuzz(func(t *testing.T, before, after string) {
		const key = "k3y0f9a8b7c6d5e4"
		header := before + " token=" + key + ";" + after
		if got := holding(header).Mask([]byte("(" + key + ")")); bytes.Contains(got, []byte(key)) {
			t.Errorf("the key of the header %q is not masked: %s", header, got)
		}
	})
}

func TestAPIKeyFromAJSONHeaderIsMaskedWithoutBreakingTheResponsesJSON(t *testing.T) {
	const key = "f871b60d0617be19393bb66e"
	for _, value := range []string{`{"user": "ada", "key": "KEY"}`, `{"user":"ada","key":"KEY"}`, `["a", "KEY"]`} {
		got := holding(strings.Replace(value, "KEY", key, 1)).Mask([]byte(`[{"text":"` + key + `"},["` + key + `"]]`))
		if want := strings.ReplaceAll(`[{"text":"KEY"},["KEY"]]`, "KEY", strings.Repeat("*", len(key))); string(got) != want {
			t.Errorf("with the header %s, the response is %s, want %s", value, got, want)
		}
	}
}

func TestSecretsEscapedForHTMLAreMasked(t *testing.T) {
	secrets := holding(`Pa<ss>w'o&rd-12"34x`)
	for _, quotes := range [][2]string{{"&#39;", "&#34;"}, {"&#39;", "&quot;"}, {"&#x27;", "&quot;"}} {
		text := "Pa&lt;ss&gt;w" + quotes[0] + "o&amp;rd-12" + quotes[1] + "34x"
		if got := string(secrets.Mask([]byte(text))); strings.Trim(got, "*") != "" {
			t.Errorf("%s is masked as %s, want only asterisks", text, got)
		}
	}
}

func TestSecretsInReadErrorsAreMasked(t *testing.T) {
	body := holding("Bearer " + token).Reader(io.NopCloser(iotest.ErrReader(fmt.Errorf("malformed trailer %q", token))))
	want := fmt.Sprintf("malformed trailer %q", strings.Repeat("*", len(token)))
	if _, err := io.ReadAll(&body); err == nil || err.Error() != want {
		t.Errorf("got the error %v, want %s", err, want)
	}
}

func TestTextWithoutSecretsIsUnchanged(t *testing.T) {
	secrets := holding("Bearer " + token)
	for _, text := range []string{
		"", "%", `\`, `\u`, "100%", token[1:], token[:len(token)-1] + "!", strings.ToUpper(token), `{"a":"\\\"\/\u002f%2F%"}`,
	} {
		if got := secrets.Mask([]byte(text)); string(got) != text {
			t.Errorf("masking changed %q, which has no secret, to %q", text, got)
		}
	}
}

func TestTruncatedSecretAtTheEndOfATextIsMaskedUnlessItIsVeryShort(t *testing.T) {
	for text, want := range map[string]string{
		"Bearer " + token[:20]: "Bearer " + strings.Repeat("*", 20),
		"Bearer " + token[:5]:  "Bearer " + token[:5],
	} {
		if got := string(holding(token).Mask([]byte(text))); got != want {
			t.Errorf("%q became %q, want %q", text, got, want)
		}
	}
}

func TestSecretsThatLookLikeEscapesAreMasked(t *testing.T) {
	for _, secret := range []string{`9CCx<\u134A=sBa*;KX`, `\u0041bcdefghijklm`, `abcdefghijklmnop\u00e9q`, `abc%41defghijklm`} {
		for name, write := range writings {
			written := write(secret)
			if got, want := string(holding(secret).Mask([]byte("("+written+")"))), "("+strings.Repeat("*", len(written))+")"; got != want {
				t.Errorf("%s: masking %s = %s, want %s", name, written, got, want)
			}
		}
	}
}

func TestSecretAfterAnUnfinishedEscapeIsMasked(t *testing.T) {
	const secret = "6apaw..ftj4Cwx"
	// In the last case, "%3" and the secret's leading "6" form the escape "%36". That escape itself decodes to "6", so "%3" is
	// masked as part of the secret.
	for before, want := range map[string]string{"100%": "100%", "E%4": "E%4", "E%3": "E**"} {
		want += strings.Repeat("*", len(secret))
		if got := string(holding(secret).Mask([]byte(before + secret))); got != want {
			t.Errorf("%q became %q, want %q", before+secret, got, want)
		}
	}
}

func TestRandomSecretsAreMaskedEvenIfSplitAcrossReads(t *testing.T) {
	const alphanumeric = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789"
	alphabets := []string{"0123456789abcdef", alphanumeric, alphanumeric + "-._~+/", alphanumeric + "!\"#$%&'()*+,-./:;<=>?@[\\]^_`{|}~"}
	surroundings := alphanumeric + " \n{}[]:,%/\"=*"
	unfinishedEscape := regexp.MustCompile(`%([[:xdigit:]]?|5[cC])$`)
	random := rand.New(rand.NewPCG(1, 2))
	text := func(alphabet string, length int) string {
		out := make([]byte, length)
		for i := range out {
			out[i] = alphabet[random.IntN(len(alphabet))]
		}
		return string(out)
	}
	for range 2000 {
		// Append "x" so that the random secret never ends in "=", which would be treated as Base64 padding.
		secret := text(alphabets[random.IntN(len(alphabets))], minSecretLen+random.IntN(80)-1) + "x"
		secrets := holding(secret)
		before, after := text(surroundings, random.IntN(50)), text(surroundings, random.IntN(50))
		if plain := before + "\n" + after; string(secrets.Mask([]byte(plain))) != plain {
			t.Fatalf("masking changed %q, which does not contain the secret %q", plain, secret)
		}
		// If the text before the secret ends in an incomplete escape such as "%3", masking may cover that escape too. The
		// test accepts both results.
		kept := unfinishedEscape.ReplaceAllString(before, "")
		// Visit the encodings in a fixed order, so that the seeded test is reproducible.
		for _, name := range slices.Sorted(maps.Keys(writings)) {
			written := writings[name](secret)
			hidden := strings.Repeat("*", len(written)) + after
			got := readInPieces(t, secrets, before+written+after, func() int { return random.IntN(40) })
			if got != before+hidden && got != kept+strings.Repeat("*", len(before)-len(kept))+hidden {
				t.Fatalf("%s: %q between %q and %q was not masked exactly:\n%q", name, written, before, after, got)
			}
		}
	}
}

// pieces is a reader that returns its text in several chunks.
type pieces struct {
	text string
	size func() int
}

func (p *pieces) Read(b []byte) (int, error) {
	if p.text == "" {
		return 0, io.EOF
	}
	n := copy(b, p.text[:min(len(p.text), max(1, p.size()))])
	p.text = p.text[n:]
	return n, nil
}

func (*pieces) Close() error { return nil }

func readInPieces(t testing.TB, secrets *Secrets, text string, size func() int) string {
	t.Helper()
	r := secrets.Reader(&pieces{text, size})
	out, err := io.ReadAll(&r)
	if err != nil {
		t.Fatal(err)
	}
	return string(out)
}

// The test writes one chunk at a time. The reader must pass each chunk on at once, and hold back only bytes that could
// be the start of a secret.
func TestMaskingReaderHoldsBackOnlyThePossibleStartOfASecret(t *testing.T) {
	tests := map[string][]struct{ comes, leaves string }{
		"events":                 {{"data: 1\n\n", "data: 1\n\n"}, {"data: 2\n\n", "data: 2\n\n"}},
		"an event with a head":   {{"data: " + token[:9] + "\n\n", "data: " + token[:9] + "\n\n"}},
		"an event with a secret": {{"data: " + token + "\n\n", "data: " + strings.Repeat("*", len(token)) + "\n\n"}},
		"the beginning of one":   {{"data: " + token[:9], "data: "}, {token[9:] + "\n", strings.Repeat("*", len(token)) + "\n"}},
		"what was none":          {{"data: " + token[:9], "data: "}, {"\n", token[:9] + "\n"}},
	}
	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			in, out := io.Pipe()
			defer in.Close()
			r := holding(token).Reader(in)
			b := make([]byte, 100)
			for _, piece := range test {
				go io.WriteString(out, piece.comes)
				if n, err := r.Read(b); string(b[:n]) != piece.leaves || err != nil {
					t.Errorf("after the input %q, Read = %q, %v, want %q", piece.comes, b[:n], err, piece.leaves)
				}
			}
		})
	}
}

func TestMaskingReaderReturnsTheUnderlyingReadError(t *testing.T) {
	in, out := io.Pipe()
	r := holding(token).Reader(in)
	go func() {
		_, _ = io.WriteString(out, "x"+token[:20])
		out.CloseWithError(io.ErrUnexpectedEOF)
	}()
	got, err := io.ReadAll(&r)
	if want := "x" + strings.Repeat("*", 20); string(got) != want || err != io.ErrUnexpectedEOF {
		t.Errorf("read %q, %v, want %q and the reader's error", got, err, want)
	}
}

func TestFormattingSecretsOrTheirReaderLeaksNoSecret(t *testing.T) {
	secrets := holding(token)
	r := secrets.Reader(&pieces{token[:9], func() int { return 9 }})
	// Read only one byte, so that the reader still buffers a part of the secret when it is printed below.
	if n, err := r.Read(make([]byte, 1)); n != 1 || err != nil {
		t.Fatalf("Read = %d, %v, want 1 byte", n, err)
	}
	var out bytes.Buffer
	for _, value := range []any{secrets, *secrets, &r, r, struct{ s any }{secrets}} {
		fmt.Fprintf(&out, "%v %+v %#v %s %x\n", value, value, value, value, value)
		slog.New(slog.NewTextHandler(&out, nil)).Info("", "value", value)
	}
	for _, form := range []string{token[:5], fmt.Sprintf("%x", token[:5]), strings.Trim(fmt.Sprint([]byte(token[:5])), "[]")} {
		if strings.Contains(out.String(), form) {
			t.Errorf("the secret's form %q leaks in %s", form, out.String())
		}
	}
}

// A malicious upstream could issue a repetitive secret that matches at nearly every offset of its response, which is the
// worst case for the search.
func TestRepetitiveSecretsDoNotSlowTheSearch(t *testing.T) {
	secret := strings.Repeat("a", 4000)
	text := strings.Repeat("a", 10000)
	if got := string(holding(secret).Mask([]byte(text))); strings.Count(got, "a") > 64 {
		t.Errorf("%d characters remain unmasked, want at most 64", strings.Count(got, "a"))
	}
}

func FuzzReader(f *testing.F) {
	f.Add(token, `{"a":"`+token+`"}`, uint64(1))
	f.Add(token, `{"a":"`+inJSON(slashesEscaped(token))+`"}`, uint64(2))
	f.Add(token, url.QueryEscape(token)+base64.StdEncoding.EncodeToString([]byte(token)), uint64(3))
	f.Fuzz(func(t *testing.T, secret, text string, seed uint64) {
		secrets := holding(secret)
		whole := string(secrets.Mask([]byte(text)))
		random := rand.New(rand.NewPCG(seed, 0))
		read := readInPieces(t, secrets, text, func() int { return random.IntN(20) })
		if len(whole) != len(text) || len(read) != len(text) {
			t.Errorf("%d bytes became %d as a whole and %d in pieces, want the same length", len(text), len(whole), len(read))
		}
		// Skip secrets that need not be masked literally: in "Bearer x" only a part is secret, and a backslash or "%" may be read as an escape.
		if secrets == nil || strings.ContainsAny(secret, ` \%`) {
			return
		}
		if strings.Contains(whole, secret) || strings.Contains(read, secret) {
			t.Errorf("the secret %q remains after masking %q: %q at once and %q in pieces", secret, text, whole, read)
		}
	})
}
