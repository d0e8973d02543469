package redaction

import (
	"regexp"
	"strings"

	"github.com/sallyport-gateway/sallyport/internal/textscan"
)

// This file finds the values of secrets' names in free text: YAML, pieces of JSON, XML, environment files, connection strings, logs and
// source code. The language is unknown, so the surroundings decide where a value ends, and whether it is a literal or an expression.

// findNamedSecrets finds the values after secrets' names, and the passwords in URLs.
func findNamedSecrets(found []match, text string) []match {
	for at := textscan.NextSign(text, 0); at < len(text); {
		m := secretAfter(text, at)
		if m.from < m.to {
			found = append(found, m)
		}
		at = textscan.NextSign(text, max(at+1, m.to))
	}
	return found
}

// secretAfter returns the secret that follows the sign at the offset at, or an empty match.
func secretAfter(text string, at int) match {
	if strings.HasPrefix(text[at:], "://") {
		return passwordInURL(text, at+len("://"))
	}
	from, to := nameBefore(text, at)
	name := text[from:to]
	isNested := false
	switch name {
	case "value", "Value":
		name, isNested = labelBefore(text, from)
	case "str", "string", "String": // a declaration has a type between the name and the value
		if strings.HasSuffix(text[:from], ": ") {
			from, to = nameBefore(text, from-len(": "))
			name = text[from:to]
		}
	case "key", "Key", "secret", "Secret", "token", "Token": // prose separates the words of a name by spaces
		name = text[max(0, to-len("publishable api key")):to]
	}
	kind := secretKindOf(name)
	if kind == notSecret {
		return match{}
	}
	if isNested {
		kind = kind.weakened()
	}
	return assignment{text: text, name: name, kind: kind, start: from, sign: at}.secret()
}

// nameBefore returns the name that precedes the offset at. It may be bold, or quoted as in env["NAME"].
func nameBefore(text string, at int) (from, to int) {
	to = len(strings.TrimSuffix(text[:textscan.Blanks.SkipBack(text, at)], "**"))
	if to > 1 && text[to-1] == ']' && isQuote(text[to-2]) {
		to--
	}
	if to > 0 && isQuote(text[to-1]) {
		to--
	}
	name := strings.TrimLeft(text[textscan.DottedChars.SkipBack(text, to):to], "-") // the dashes of a flag or a diff
	return to - len(name), to
}

func isQuote(c byte) bool { return c == '"' || c == '\'' || c == '`' }

// assignment is a place in a text where a sign follows a secret's name.
type assignment struct {
	text, name  string
	kind        secretKind
	start, sign int // the offsets of the name and of the sign
}

func (a assignment) secret() match {
	at := a.sign + 1
	switch rest := a.text[a.sign:]; {
	case rest[0] == '>':
		return a.elementText()
	case (strings.HasPrefix(rest, "==") || strings.HasPrefix(rest, "=>")) && a.isOperatorPartOfValue():
		return a.settingValue(at)
	case strings.HasPrefix(rest, "=="), strings.HasPrefix(rest, "::"):
		return match{}
	case strings.HasPrefix(rest, ":="), strings.HasPrefix(rest, "=>"):
		at++
	case strings.HasPrefix(rest, ":** "): // a bold label in Markdown
		at += len("**")
	}
	at = textscan.Blanks.Skip(a.text, at)
	if strings.HasPrefix(a.text[at:], "[") {
		if m := a.firstElement(at); m.from < m.to {
			return m
		}
	}
	switch {
	case at == len(a.text):
		return match{}
	case isQuote(a.text[at]):
		return a.quotedValue(at)
	case a.kind == headerKind:
		if scheme := schemeLength(a.text[at:]); scheme > 0 {
			return a.literal(at, textscan.TokenChars.Skip(a.text, at+scheme))
		}
		return match{}
	case a.text[a.sign] == ':' && textscan.Blanks.Has(a.text[a.sign+1]) && a.beginsLine():
		return a.yamlValue(at)
	case a.text[a.sign] == '=' && (at == a.sign+1 || a.isUnindented()): // code is indented, and INI files are not
		return a.settingValue(at)
	}
	return a.looseValue(at)
}

// literal returns the secret in the value text[from:to], or an empty match.
func (a assignment) literal(from, to int) match {
	if offset, ok := a.kind.secretIn(a.name, a.text[from:to]); ok {
		return match{from + offset, to}
	}
	return match{}
}

func (a assignment) beginsLine() bool {
	_, ok := marginBefore(a.text, a.start)
	return ok
}

func (a assignment) isUnindented() bool {
	margin, ok := marginBefore(a.text, a.start)
	return ok && !isIndented(margin)
}

// isVariable reports whether the name begins a line of an environment file or a shell script.
func (a assignment) isVariable() bool {
	_, beginsLine := marginBefore(a.text, len(strings.TrimSuffix(a.text[:a.start], "export ")))
	return beginsLine && isInCapitals(a.name)
}

// isOperatorPartOfValue reports whether NAME==... or NAME=>... sets a variable to a value that begins with the second sign.
func (a assignment) isOperatorPartOfValue() bool {
	if a.sign != a.start+len(a.name) || !isInCapitals(a.name) {
		return false
	}
	const longestOperand = 32
	rest := a.text[a.sign:min(len(a.text), a.sign+longestOperand)]
	return a.isVariable() || (lengthBefore(rest, `"'`) == longestOperand && textscan.HasDigit(rest))
}

func (a assignment) follows(chars string) bool {
	return a.start > 0 && strings.IndexByte(chars, a.text[a.start-1]) >= 0
}

// elementText reads <name>value</name>.
func (a assignment) elementText() match {
	if !a.follows("<") {
		return match{}
	}
	from := a.sign + 1
	value, rest, _ := strings.Cut(a.text[from:], "<")
	if !strings.HasPrefix(rest, "/"+a.name) {
		return match{}
	}
	return a.literal(from, from+len(value))
}

// betweenStrings matches the code between two strings. It seems to be quoted if the first string ends in a name, as a prompt does.
var betweenStrings = regexp.MustCompile(`^(?:[,;.)\]}]*(?:\s|$)|[+.,].*[+.,(:]$)`)

func (a assignment) quotedValue(at int) match {
	quote, from := a.text[at], at+1
	to := from
	for ; to < len(a.text) && a.text[to] != '\n'; to++ {
		if a.text[to] == '\\' || (quote == '\'' && to > from && strings.HasPrefix(a.text[to:], "''")) {
			to++
		} else if a.text[to] == quote {
			break
		}
	}
	to = min(to, len(a.text)) // a truncated text may end within the value
	if strings.HasPrefix(a.text[to:], "\n") || (betweenStrings.MatchString(a.text[from:to]) && !a.isVariable()) {
		return match{}
	}
	return a.literal(from, to)
}

var blockHeader = regexp.MustCompile(`^[|>][+-]?$`)

// yamlValue reads the rest of a line that begins with "name: ".
func (a assignment) yamlValue(at int) match {
	line, _, _ := strings.Cut(a.text[at:], "\n")
	value := line
	for _, end := range []string{" #", " //", `\n`} {
		value, _, _ = strings.Cut(value, end)
	}
	value = strings.TrimRight(value, " \t\r")
	switch {
	case blockHeader.MatchString(value):
		return a.blockValue(at + len(line))
	case isExpression(value), strings.HasPrefix(value, "# "):
		return match{}
	case endsLikeCode(value) && !(a.isVariable() && strings.HasSuffix(value, ")")):
		return a.looseValue(at)
	}
	if m := a.literal(at, at+len(value)); m.from < m.to {
		return m
	}
	return a.looseValue(at) // a remark may follow the value
}

// blockValue reads the lines after the offset at that are indented further than the name.
func (a assignment) blockValue(at int) (m match) {
	column := a.start - strings.LastIndexByte(a.text[:a.start], '\n') - 1
	for line := range strings.Lines(a.text[at:]) {
		indent := textscan.Blanks.Skip(line, textscan.MarginChars.Skip(line[:min(len(line), column)], 0))
		if content := strings.TrimRight(line[indent:], " \t\r\n"); content != "" {
			if indent <= column {
				break
			}
			if m.from == 0 {
				m.from = at + indent
			}
			m.to = at + indent + len(content)
		}
		at += len(line)
	}
	if isPlaceholder(a.text[m.from:m.to]) {
		return match{}
	}
	return m
}

var nextFormFields = regexp.MustCompile(`&[a-z_]{2,}=.*`)

// settingValue reads name=value, as in an environment, an INI file, a query or a connection string.
func (a assignment) settingValue(at int) match {
	stops := "\"'`"
	switch {
	case a.follows("?&"):
		stops += "&#<)"
	case a.follows(";"), a.name == "Password":
		stops += ";<"
	case a.follows("[{"), a.follows("|") && !isInCapitals(a.name): // a bar also follows the number of a line
		stops += "|]}"
	case a.isVariable(), a.beginsLine() && (a.kind != keyKind || at > a.sign+1):
		stops = ""
	case a.kind == keyKind && isInCapitals(a.name):
		stops += ";"
	case a.kind == keyKind: // the body of a form, or a cookie
		stops += "&;"
	}
	value := a.word(at, stops)
	if isFormField := at == a.sign+1 && !isInCapitals(a.name); isFormField && strings.Contains(value, "&") {
		value = nextFormFields.ReplaceAllString(value, "")
	}
	if strings.HasPrefix(a.text[at+len(value):], " ") && a.isVariable() {
		value = strings.TrimSuffix(value, ";") // another command follows
	}
	isArgument := !isInCapitals(a.name) && endsLikeCode(value)
	if isArgument && len(value) <= longestHarmlessValue {
		return a.looseValue(at)
	}
	hasQuote := strings.ContainsAny(a.text[at:min(len(a.text), at+len(value)+1)], `"'`) // as in API_KEY=getenv("NAME")
	isEnvironment := isInCapitals(a.name) && at == a.sign+1 && !hasQuote
	if !isEnvironment && isExpression(value) {
		return match{}
	}
	return a.literal(at, at+len(value))
}

// endsLikeCode reports whether a value ends as an argument, a signature or a statement does.
func endsLikeCode(value string) bool {
	value = strings.TrimSuffix(value, ":")
	return value != "" && strings.IndexByte(",;)", value[len(value)-1]) >= 0
}

// variable matches a word of prose or the name of a variable.
var variable = regexp.MustCompile(`^(?:[\pL_./:-]{0,31}|[A-Za-z_]\w*(?:\.[A-Za-z_]\w{0,30})+|\w*(?:Key|Token)\d*)$`)

// isPlainWord reports whether a value is a word or a name, and not a random key that happens to have no digit.
func isPlainWord(value string) bool {
	const shortestRandom = 20
	isRandom := len(value) >= shortestRandom && textscan.Alphanumerics.Skip(value, 0) == len(value) && textscan.ChangesCaseOften(value)
	return variable.MatchString(value) && !isRandom
}

// looseValue reads a value in prose or in source code. There, a plain word is no evidence of a secret.
func (a assignment) looseValue(at int) match {
	word := a.word(at, "\"'`,;")
	if len(word) > longestHarmlessValue {
		return match{at, at + len(word)}
	}
	value := strings.TrimRight(word, ".:)}]")
	if a.follows("/") || isPlaceholder(word) || isExpression(word) || isPlainWord(value) {
		return match{}
	}
	return a.literal(at, at+len(value))
}

// word returns the text from the offset at up to white space, one of stops, a closing tag, or the escape of a line break or a quote.
func (a assignment) word(at int, stops string) string {
	for end := at; ; {
		end += lengthBefore(a.text[end:], stops+`\<`)
		rest := a.text[end:]
		escaped := strings.TrimLeft(rest, `\`) // each level of escaping doubles the backslashes
		switch {
		case len(escaped) < len(rest) && escaped != "" && strings.IndexByte(`nr"`, escaped[0]) < 0:
			end += len(rest) - len(escaped)
		case strings.HasPrefix(rest, "<") && !strings.Contains(stops, "<") && !closingTag.MatchString(rest[:min(len(rest), longestTag)]):
			end++
		default:
			return a.text[at:end]
		}
	}
}

const longestTag = 32

var closingTag = regexp.MustCompile(`^</\w+>`)

// callee matches the name of a function or a type, or nothing. Unlike the start of a random password, such a name consists of words.
const callee = `(?:[a-z]+\d*\.[\w.]+|(?:[A-Z]*[a-z]{2,}\d*|To|Of|By|Or|Is|b64|[_.:])*[A-Z]*)`

var expression = regexp.MustCompile(`^(?:` + strings.Join([]string{
	`[&*!]?` + callee + `[(\[{<][\w\s.,:;=*&'"/()\[\]{}>-]*`,          // a call, an index or a composite value
	`[&*][A-Za-z_.-]+|![A-Za-z]+ .*`,                                  // a pointer, or an alias or a tag in YAML
	`(?:await|new)(?: .*\(.*)?`,                                       // a keyword before a call
	`\w+ [=|] .*`,                                                     // a type with a default or an alternative
	`(?:[\w$]+(?:[?!]?\.|->))+(?i:\w*(?:pass|key|secret|token)\w*)!?`, // a member that holds the secret
}, "|") + `)$`)

func isExpression(value string) bool {
	return len(value) <= longestHarmlessValue && expression.MatchString(value)
}
