package redaction

import (
	"regexp"
	"strings"

	"github.com/sallyport-gateway/sallyport/internal/keyformat"
	"github.com/sallyport-gateway/sallyport/internal/textscan"
)

// ClassSecret is the class of credentials. It finds them by their format or by the name before them. It never judges by entropy, because
// commit ids, digests and cursors are as random as keys.
//
// The Go libraries for this job are made to scan repositories, where a person reviews each finding. Gitleaks judges by entropy in more than
// half of its rules and requires about 70 modules, TruffleHog is under the AGPL, and Veles does not report where a match ends.
const ClassSecret = "secret"

// shortestSecretText is the length of the shortest text in which the class can find something.
const shortestSecretText = len("a://:b@c")

// mayHaveSecret rules out the short words that most names and values in a JSON document are.
func mayHaveSecret(text string) bool {
	return len(text) >= keyformat.Shortest || (len(text) >= shortestSecretText && textscan.DottedChars.Skip(text, 0) < len(text))
}

func searchSecrets() search {
	return func(found []match, text string) []match {
		keyformat.Find(text, func(from, to int) { found = append(found, match{from, to}) })
		if strings.IndexByte(text, ' ') >= 0 {
			found = findSecretsInCommands(found, text, '-')
			found = findSecretsInCommands(found, text, '_')
		}
		return findNamedSecrets(found, text)
	}
}

// passwordInURL returns the password of the URL whose authority begins at the offset at, or an empty match. Connection strings often leave
// the characters @, /, ? and # in a password unescaped.
func passwordInURL(text string, at int) match {
	colon := at + lengthBefore(text[at:], `:/?#["`)
	if colon == len(text) || text[colon] != ':' {
		return match{}
	}
	from := colon + 1
	if end := textscan.SkipDigits(text, from); end == len(text) || (end > from && strings.IndexByte(`/?#,;)'\`, text[end]) >= 0) {
		return match{} // a port
	}
	rest, _, _ := strings.Cut(text[from:], "://")
	rest = rest[:lengthBefore(rest, `"`)]
	first := strings.IndexByte(rest, '@')
	if first <= 0 || strings.HasPrefix(rest[first:], "@sha256:") { // an image has a tag and a digest
		return match{}
	}
	password := rest[:strings.LastIndexByte(rest[:first+lengthBefore(rest[first:], `/?,;'\`)], '@')]
	if isPlaceholder(password) {
		return match{}
	}
	return match{from, from + len(password)}
}

// lengthBefore returns the number of bytes before the first white space, control character or one of stops.
func lengthBefore(text, stops string) int {
	for i := range len(text) {
		if c := text[i]; !textscan.Alphanumerics.Has(c) && (c <= ' ' || strings.IndexByte(stops, c) >= 0) {
			return i
		}
	}
	return len(text)
}

var placeholder = regexp.MustCompile(`^(?:` + strings.Join([]string{
	`(?:\$\{|\{\{|#\{).*`, `\$(?:[A-Z][A-Z0-9_]*|[A-Za-z_]+|[0-9])`, `%[a-z]|%\w+%`, // variables and templates
	`\?,\w+=.*`,                                                          // the parameters of an SQL statement
	`[$%]\([\w./<-]*(?:\s.*|\)[a-z]?\W*)?`,                               // commands, and the variables of make and Python
	`<[\w -]*>|<[A-Za-z_-]+|\[[\w -]*\]|\{[\w.!]*\}`, `(?i:your[_ -].*)`, // gaps for the reader to fill
	`(?:\w+[_-])*(?:[xX*•]{3,}|\.\.\.|…)`, `\W*(?i:redacted)\W*`, // values that are already masked
}, "|") + `)$`)

// isPlaceholder reports whether a value only stands for a secret.
func isPlaceholder(value string) bool {
	return len(value) <= longestHarmlessValue && placeholder.MatchString(value)
}
