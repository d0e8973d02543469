package conceal

import (
	"bytes"
	"cmp"
	"encoding/base64"
	"html"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"unicode"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
)

// secretsIn returns every substring of a header value that could be a secret, longest first and without duplicates.
func secretsIn(value []byte) [][]byte {
	secrets := credentialsIn(value)
	// A host gives a stdio server the decoded value, so that is the form which the server can echo.
	if decoded, err := mcp.DecodeHeaderValue(string(secrets[0])); err == nil && decoded != string(secrets[0]) {
		secrets = append(secrets, secretsIn([]byte(decoded))...)
	}
	for _, part := range partsOf(string(value)) {
		secrets = append(secrets, []byte(part))
	}
	secrets = slices.DeleteFunc(secrets, func(secret []byte) bool { return len(secret) < minSecretLen })
	for _, secret := range secrets {
		secrets = append(secrets, inHTML(secret)...)
	}
	for i, secret := range secrets {
		secrets[i] = withoutRepetition(withoutPadding(secret))
	}
	slices.SortFunc(secrets, func(a, b []byte) int { return cmp.Or(len(b)-len(a), bytes.Compare(a, b)) })
	return slices.CompactFunc(secrets, bytes.Equal)
}

var (
	quotedString = regexp.MustCompile(`"([^"]+)"`)
	// label captures a field's value without a leading NAME= or EMAIL:. Those prefixes are not secret, and may legitimately occur in results.
	label = regexp.MustCompile(`^(?:[\w.-]+=["']?)?(?:[^@:]+@[\w.-]+:)?([^=:"'].*)`)
	// enclosure matches the quotes around a part, with the brackets of a JSON value. They must not count as secret: masking them in a
	// response would make its JSON invalid.
	enclosure = regexp.MustCompile(`^[{\[]*["']+|["']+[}\]]*$`)
)

// partsOf splits a header value in several ways, because its syntax is unknown: an upstream may echo just the KEY of `Token token="KEY"`,
// `account:KEY` or `theme=dark; session=KEY`.
func partsOf(value string) (parts []string) {
	for _, quoted := range quotedString.FindAllStringSubmatch(value, -1) {
		parts = append(parts, quoted[1])
	}
	for field := range strings.FieldsFuncSeq(value, isFieldSeparator) {
		// Most fields are plain tokens. For one of 1.5 kB, the regular expressions would take longer than the rest of a call.
		if token := strings.TrimRight(field, "="); isWord(token) {
			parts = append(parts, field, token)
		} else {
			parts = append(parts, partsOfField(field)...)
		}
	}
	return parts
}

func partsOfField(field string) []string {
	if m := label.FindStringSubmatch(field); m != nil {
		field = m[1]
	}
	field = enclosure.ReplaceAllString(field, "")
	decoded, err := url.PathUnescape(field) // cookie values are often percent-encoded
	if err != nil {
		decoded = field
	}
	_, password, _ := strings.Cut(decoded, ":")
	return append(strings.FieldsFunc(decoded, isWordSeparator), field, decoded, enclosure.ReplaceAllString(password, ""))
}

func isFieldSeparator(c rune) bool {
	switch c {
	case ' ', '\t', '\n', '\f', '\r', ',', ';', '&':
		return true
	}
	return false
}

// isWordSeparator is false for the characters that most API keys and tokens consist of (token68 in RFC 9110, section 11.2).
func isWordSeparator(c rune) bool {
	return c > unicode.MaxASCII || (!isAlphanumeric(byte(c)) && !strings.ContainsRune("-._~+/", c))
}

func isWord(text string) bool { return !strings.ContainsFunc(text, isWordSeparator) }

// credentialsIn returns the part of a header value after the scheme and, for Basic, also the decoded password (RFC 7617).
func credentialsIn(value []byte) [][]byte {
	scheme, credentials, found := bytes.Cut(value, []byte(" "))
	if !found || bytes.Contains(credentials, []byte(" ")) || bytes.Contains(scheme, []byte(`"`)) {
		return [][]byte{value}
	}
	if !strings.EqualFold(string(scheme), "Basic") {
		return [][]byte{credentials}
	}
	pair, err := base64.StdEncoding.DecodeString(string(credentials))
	if err != nil {
		return [][]byte{credentials}
	}
	user, password, _ := bytes.Cut(pair, []byte(":"))
	switch {
	case len(password) >= minSecretLen:
		return [][]byte{credentials, password}
	case len(password) <= 1: // an API key as the user name, with an empty or dummy password
		return [][]byte{credentials, user}
	}
	return [][]byte{credentials, pair}
}

// inHTML returns the spellings of a secret in an error page, if they differ from it. Libraries disagree on how to escape quotes.
func inHTML(secret []byte) (spellings [][]byte) {
	if !bytes.ContainsAny(secret, `<>&"'`) {
		return nil
	}
	escaped := html.EscapeString(string(secret))
	named := strings.ReplaceAll(escaped, "&#34;", "&quot;")
	return [][]byte{[]byte(escaped), []byte(named), []byte(strings.ReplaceAll(named, "&#39;", "&#x27;"))}
}

// withoutPadding trims Base64 padding, which an echo may omit and which reveals nothing.
func withoutPadding(secret []byte) []byte {
	return secret[:max(minSecretLen, len(bytes.TrimRight(secret, "=")))]
}

// withoutRepetition trims a prefix that repeats many times, which random secrets never do. Otherwise an upstream could slow the search down
// with a response of such repetitions, where most of a long secret matches at every offset.
func withoutRepetition(secret []byte) []byte {
	const short, most = 64, 4
	for len(secret) > short && bytes.Count(secret, secret[:minSecretLen]) > most {
		secret = secret[minSecretLen:]
	}
	return secret
}

var toBase64URL = strings.NewReplacer("+", "-", "/", "_")

// formsOf returns the spellings to search for: the secret and its Base64 encodings. Backslashes are removed, because each level of JSON
// quoting changes their number.
func formsOf(secret []byte) [][]byte {
	bare := bytes.ReplaceAll(secret, []byte(`\`), nil)
	forms := [][]byte{bare}
	if bytes.Contains(bare, []byte("%25")) || bytes.Contains(bytes.ToUpper(bare), []byte("%5C")) {
		// The function match decodes %25 and %5C in a response as escapes. To find a secret that contains them literally, also search for it with
		// them decoded.
		forms = append(forms, []byte(strings.NewReplacer("%25", "%", "%5C", "", "%5c", "").Replace(string(bare))))
	}
	for before := range 3 {
		standard := base64Within(secret, before)
		forms = append(forms, standard)
		if bytes.ContainsAny(standard, "+/") {
			forms = append(forms, []byte(toBase64URL.Replace(string(standard))))
		}
	}
	// Drop forms so short that they could match by chance. They arise from a secret that consists mostly of backslashes.
	return slices.DeleteFunc(forms, func(form []byte) bool { return len(form) < minSecretLen/2 })
}

// base64Within returns the text that secret becomes inside a longer Base64 string. That depends on its alignment: before, from 0 to 2, is
// how many bytes precede it in its group of three. Characters that also encode neighbouring bytes are omitted. They reveal at most four
// bits of the secret.
func base64Within(secret []byte, before int) []byte {
	text := base64.StdEncoding.AppendEncode(nil, append(make([]byte, before, before+len(secret)), secret...))
	return text[(before*8+5)/6 : (before+len(secret))*8/6]
}
