package repair

import (
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf16"
	"unicode/utf8"
)

// This file recognizes the regular expressions that JavaScript accepts with the flag u (ECMA-262 2024, section 22.2.1). Go's own parser
// cannot stand in: it refuses lookaheads, and accepts \_, \z and (?i), which servers in other languages often write.

const (
	syntaxCharacters = `^$\.*+?()[]{}|`
	// maxGroups bounds the recursion, here and in the client.
	maxGroups = 1000
	// characterSet stands for an escape such as \d, which cannot bound a range.
	characterSet rune = -1
)

var (
	repetitionSyntax = regexp.MustCompile(`^\{(\d{1,9})(?:,(\d{0,9}))?\}`)
	groupNameSyntax  = regexp.MustCompile(`^<([\pL_$][\pL\w$]*)>`)
	numberSyntax     = regexp.MustCompile(`^[1-9]\d{0,8}`)
	propertySyntax   = regexp.MustCompile(`^[pP]\{(?:(\w+)=)?(\w+)\}`)
	controlSyntax    = regexp.MustCompile(`^c([A-Za-z])`)
	surrogatesSyntax = regexp.MustCompile(`^u([dD][89abAB][[:xdigit:]]{2})\\u([dD][c-fC-F][[:xdigit:]]{2})`)
	codePointSyntax  = regexp.MustCompile(`^(?:x([[:xdigit:]]{2})|u([[:xdigit:]]{4})|u\{0*([[:xdigit:]]{1,6})\})`)
)

// patternReader consumes a pattern. Its read methods return false at a syntax error.
type patternReader struct {
	rest             string
	groups, captures int
	names            []string
	// A backreference may precede its group, so these are checked at the end.
	highestReference int
	referencedNames  []string
}

func isPattern(pattern string) bool {
	r := patternReader{rest: pattern}
	if !r.readAlternatives() || r.rest != "" || r.highestReference > r.captures {
		return false
	}
	return !slices.ContainsFunc(r.referencedNames, func(name string) bool { return !slices.Contains(r.names, name) })
}

// take consumes the first of the prefixes that comes next, if any does.
func (r *patternReader) take(prefixes ...string) bool {
	for _, prefix := range prefixes {
		if rest, ok := strings.CutPrefix(r.rest, prefix); ok {
			r.rest = rest
			return true
		}
	}
	return false
}

// takeMatch consumes a match and returns its submatches, or nil.
func (r *patternReader) takeMatch(syntax *regexp.Regexp) []string {
	const longestToken = 128 // the time for a match can grow with the length of the text
	match := syntax.FindStringSubmatch(r.rest[:min(len(r.rest), longestToken)])
	if match != nil {
		r.rest = r.rest[len(match[0]):]
	}
	return match
}

func (r *patternReader) readCharacter() (rune, bool) {
	c, size := utf8.DecodeRuneInString(r.rest)
	r.rest = r.rest[size:]
	return c, size > 0
}

func (r *patternReader) readAlternatives() bool {
	ok := true
	for ok && r.rest != "" && r.rest[0] != ')' {
		switch {
		case r.take("|", "^", "$", `\b`, `\B`):
		case r.take("(?=", "(?!", "(?<=", "(?<!"): // assertions cannot be repeated
			ok = r.readGroup()
		default:
			ok = r.readAtom() && r.readQuantifier()
		}
	}
	return ok
}

func (r *patternReader) readGroup() bool {
	r.groups++
	return r.groups <= maxGroups && r.readAlternatives() && r.take(")")
}

func (r *patternReader) readAtom() bool {
	switch {
	case r.take("(?:"):
		return r.readGroup()
	case r.take("(?"):
		name := r.takeMatch(groupNameSyntax)
		if name == nil || slices.Contains(r.names, name[1]) {
			return false
		}
		r.names = append(r.names, name[1])
		r.captures++
		return r.readGroup()
	case r.take("("):
		r.captures++
		return r.readGroup()
	case r.take("[^", "["):
		return r.readClass()
	case r.take(`\k`):
		name := r.takeMatch(groupNameSyntax)
		if name != nil {
			r.referencedNames = append(r.referencedNames, name[1])
		}
		return name != nil
	case r.take(`\`):
		if number := r.takeMatch(numberSyntax); number != nil {
			r.highestReference = max(r.highestReference, int(parseDigits(number[0], 10)))
			return true
		}
		_, ok := r.readEscape()
		return ok
	}
	c, _ := r.readCharacter()
	return c == '.' || !strings.ContainsRune(syntaxCharacters, c)
}

func (r *patternReader) readQuantifier() bool {
	bounds := r.takeMatch(repetitionSyntax)
	if bounds != nil || r.take("*", "+", "?") {
		r.take("?")
	}
	return bounds == nil || bounds[2] == "" || parseDigits(bounds[1], 10) <= parseDigits(bounds[2], 10)
}

func (r *patternReader) readClass() bool {
	for !r.take("]") {
		low, ok := r.readClassAtom()
		if !ok {
			return false
		}
		if strings.HasPrefix(r.rest, "-]") || !r.take("-") {
			continue
		}
		if high, ok := r.readClassAtom(); !ok || low == characterSet || high < low {
			return false
		}
	}
	return true
}

func (r *patternReader) readClassAtom() (rune, bool) {
	switch {
	case r.take(`\b`):
		return '\b', true
	case r.take(`\-`):
		return '-', true
	case r.take(`\`):
		return r.readEscape()
	}
	return r.readCharacter()
}

// readEscape reads the text after a backslash, and returns the character that it stands for.
func (r *patternReader) readEscape() (rune, bool) {
	if r.take("d", "D", "s", "S", "w", "W") {
		return characterSet, true
	}
	if r.take("0") {
		return 0, r.rest == "" || r.rest[0] < '0' || r.rest[0] > '9'
	}
	if m := r.takeMatch(propertySyntax); m != nil {
		return characterSet, isUnicodeProperty(m[1], m[2])
	}
	if m := r.takeMatch(controlSyntax); m != nil {
		return rune(m[1][0] % 32), true
	}
	if m := r.takeMatch(surrogatesSyntax); m != nil {
		return utf16.DecodeRune(parseDigits(m[1], 16), parseDigits(m[2], 16)), true
	}
	if m := r.takeMatch(codePointSyntax); m != nil {
		c := parseDigits(m[1]+m[2]+m[3], 16)
		return c, c <= unicode.MaxRune
	}
	c, ok := r.readCharacter()
	if i := strings.IndexRune("fnrtv", c); i >= 0 {
		return rune("\f\n\r\t\v"[i]), true
	}
	return c, ok && strings.ContainsRune(syntaxCharacters+"/", c)
}

// parseDigits parses a number whose syntax and length have been checked.
func parseDigits(digits string, base int) int32 {
	n, _ := strconv.ParseInt(digits, base, 32)
	return int32(n)
}

// isUnicodeProperty knows all categories, the scripts by their full names, and the usual binary properties.
func isUnicodeProperty(name, value string) bool {
	isCategory := unicode.Categories[value] != nil || unicode.CategoryAliases[value] != ""
	switch name {
	case "General_Category", "gc":
		return isCategory
	case "Script", "sc", "Script_Extensions", "scx":
		return unicode.Scripts[value] != nil
	case "":
		return isCategory || slices.Contains([]string{
			"Any", "ASCII", "Assigned", "Alphabetic", "Alpha", "Lowercase", "Lower", "Uppercase", "Upper", "White_Space", "Hex_Digit",
			"ID_Start", "ID_Continue", "XID_Start", "XID_Continue", "Ideographic", "Regional_Indicator", "Extended_Pictographic",
			"Emoji", "Emoji_Component", "Emoji_Modifier", "Emoji_Modifier_Base", "Emoji_Presentation",
		}, value)
	}
	return false
}
