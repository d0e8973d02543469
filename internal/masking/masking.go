// Package masking decides which values are masked in responses, so that the gateway and the commands that describe its choice agree. The
// package conceal does the masking.
package masking

import (
	"iter"
	"net/url"
	"regexp"
	"strings"
)

// MinLength is the length of the shortest secret that is masked. A shorter string could occur in a response by chance.
const MinLength = 12

var (
	// secretName matches the names of parameters that hold secrets. A part of a query without a name counts as one.
	secretName = regexp.MustCompile(`(?i)^$|key|token|secret|auth|pass|pwd|sig|cred`)
	// longHex matches UUIDs and digests, whose groups can look like numbers or words by chance.
	longHex      = regexp.MustCompile(`(?i)[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}|[0-9a-f]{24}`)
	alphanumeric = regexp.MustCompile(`[A-Za-z0-9]{5,}`)
	// readable matches a word, a number, a word with a number in it such as oauth2client, or words in camel case.
	readable = regexp.MustCompile(
		`^([a-z]{1,20}|[A-Z]{1,15}|\d{1,15}|[A-Za-z][a-z]{0,11}\d{1,4}[a-z]{0,6}|[a-z]{0,12}([A-Z][a-z]{2,12}|By|To|Of|Id|Me)+\d{0,2})$`,
	)
)

// IsSecretName reports whether the name of a parameter or header suggests a secret.
func IsSecretName(name string) bool { return secretName.MatchString(name) }

// LooksRandom reports whether a value is long and does not consist of words and numbers, as is true of generated keys.
func LooksRandom(value string) bool {
	const minRandomLength = 16
	unreadable := 0
	for _, run := range alphanumeric.FindAllString(value, -1) {
		if !readable.MatchString(run) {
			unreadable += len(run)
		}
	}
	return (len(value) >= minRandomLength && unreadable >= MinLength) || longHex.MatchString(value)
}

// Parameter is a part of a URL's query. Its value may be a secret.
type Parameter struct {
	// Name is empty if the part has no name.
	Name string
	// Value is decoded, except for plus signs, which can stand for spaces or belong to a key in Base64.
	Value string
}

// Parameters returns the parts of a query that are not empty.
func Parameters(query string) iter.Seq[Parameter] {
	return func(yield func(Parameter) bool) {
		for part := range strings.SplitSeq(query, "&") {
			name, value, _ := strings.Cut(part, "=")
			if strings.Trim(value, "=") == "" { // a trailing "=" may be the padding of a key in Base64
				name, value = "", part
			}
			if decoded, err := url.PathUnescape(value); err == nil {
				value = decoded
			}
			if value != "" && !yield(Parameter{name, value}) {
				return
			}
		}
	}
}

// IsMasked reports whether a parameter of an upstream's URL is masked. Settings, such as a project's name, may appear in responses.
func (p Parameter) IsMasked() bool {
	return len(p.Value) >= MinLength && (IsSecretName(p.Name) || LooksRandom(p.Value))
}
