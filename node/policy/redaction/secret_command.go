package redaction

import (
	"regexp"
	"strings"

	"github.com/sallyport-gateway/sallyport/internal/masking"
	"github.com/sallyport-gateway/sallyport/internal/textscan"
)

// This file finds a secret that follows its name after a space, as in a command. Only a flag or a name with underscores counts, because
// "password" alone is also a word of prose.

// findSecretsInCommands looks at the words that contain mark, which is '-' or '_'.
func findSecretsInCommands(found []match, text string, mark byte) []match {
	for at := 0; ; {
		ahead := strings.IndexByte(text[at:], mark)
		if ahead < 0 {
			return found
		}
		inWord := at + ahead
		at = textscan.Base64URLChars.Skip(text, inWord)
		if !strings.HasPrefix(text[at:], " ") {
			continue
		}
		start := textscan.Base64URLChars.SkipBack(text, inWord)
		if isFlag := text[start] == '-'; isFlag != (mark == '-') {
			continue
		}
		if m := secretAfterSpace(text, start, at); m.from < m.to {
			found = append(found, m)
			at = m.to
		}
	}
}

// secretAfterSpace returns the secret that follows the flag or name text[start:end], or an empty match.
func secretAfterSpace(text string, start, end int) match {
	name := strings.TrimLeft(text[start:end], "-")
	kind := secretKindOf(name)
	at := end + len(" ") // more spaces precede a column of a table, such as the description of a flag
	if kind == notSecret || kind == headerKind || at == len(text) || switchName.MatchString(name) {
		return match{}
	}
	a := assignment{text: text, name: name, kind: kind, start: start, sign: end}
	if isQuote(text[at]) {
		return a.quotedArgument(at)
	}
	word := a.word(at, "\"'`")
	if len(word) > longestHarmlessValue {
		return match{at, at + len(word)}
	}
	value := strings.TrimRight(word, ".,;:)")
	if value == "" || strings.IndexByte("-=<([{|/", value[0]) >= 0 || !a.isArgumentSecret(value) {
		return match{}
	}
	if isPlaceholder(word) || isExpression(word) || metavariable.MatchString(value) {
		return match{}
	}
	return a.literal(at, at+len(value))
}

var (
	// switchName matches the flags that take no value, such as --no-password.
	switchName = regexp.MustCompile(`^(?:no|ask|skip|disabled?|without)-`)
	// metavariable matches what stands for a value in a usage line, such as [--api-key API_KEY].
	metavariable = regexp.MustCompile(`^[A-Z_|.-]+$|^(?:[a-z_-]+|[A-Z0-9_|.-]+)\]+$`)
)

// isArgumentSecret reports whether the word after a space is evidence of a secret. Prose follows a flag too, a file's name may follow one
// for a key, and a number or a type follows the names of constants and columns.
func (a assignment) isArgumentSecret(word string) bool {
	const shortestPassword, shortestPassphrase = 8, 16
	isMixed := len(word) >= shortestPassword && textscan.HasBothCases(word) && (textscan.HasDigit(word) || textscan.ChangesCaseOften(word))
	switch {
	case isMixed, masking.LooksRandom(word):
		return true
	case a.text[a.start] != '-':
		return false
	case a.kind == keyKind:
		return len(word) >= shortestPassphrase && !isPlainWord(word)
	}
	return len(word) >= shortestPassphrase || !isPlainWord(word)
}

// quotedArgument is like quotedValue, but does not take a quoted name or sentence in a manual for a value.
func (a assignment) quotedArgument(at int) match {
	m := a.quotedValue(at)
	if a.text[at] == '`' || (a.text[a.start] != '-' && isMessage(a.text[m.from:m.to])) {
		return match{}
	}
	return m
}
