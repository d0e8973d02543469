package redaction

import (
	"regexp"
	"strings"

	"github.com/sallyport-gateway/sallyport/internal/textscan"
)

// Check digits are too weak to tell a card number from a piece of a digest: one in ten pieces passes. So the text around a match decides.
// A plain word boundary would not do, because real numbers follow labels directly, as in "card4111111111111111".

// contextBytes is how far from a match the text is examined.
const contextBytes = 64

// plainIBAN matches an IBAN in capitals that ends in a long account number. Random text almost never has this shape, so such an IBAN counts
// anywhere but in a long hexadecimal number, and so also in a bank's fixed-width records.
var plainIBAN = regexp.MustCompile(`^[A-Z]{2}[0-9]{2}[A-Z]{0,4}[0-9]{10,}$`)

// lowerIBAN is plainIBAN in lower case. A digest has that shape too often, so it counts only amid digits, or beside a few hexadecimal
// letters such as those of a currency.
var lowerIBAN = regexp.MustCompile(`^[a-z]{2}[0-9]{2}[a-z]{0,4}[0-9]{10,}$`)

// isPartOfSomethingElse reports whether the match text[from:to] is only a piece of a number or of a generated identifier.
func isPartOfSomethingElse(text string, from, to int) bool {
	start := max(0, from-contextBytes)
	text = text[start:min(len(text), to+contextBytes)]
	m := match{from - start, to - start}
	if value := text[m.from:m.to]; kindAt(value, 0) == letter {
		const currency, shortestDump = len("cad"), 24
		_, around := runAround(text, m, m.from, isHexDigit)
		if plainIBAN.MatchString(value) {
			return textscan.HexChars.Skip(value, 0) == len(value) && len(around) >= shortestDump && countLetters(around) > currency
		}
		if lowerIBAN.MatchString(value) && countLetters(around) <= currency {
			return false
		}
	}
	return isInFraction(text, m) || isInUUID(text, m) || isInIdentifier(text, m, m.from) || isInIdentifier(text, m, m.to-1) ||
		isInBase64(text, m)
}

// isInBase64 reports whether a match is a piece of a file in base64, where slashes and plus signs make any short form seem to stand alone.
// A path has the same characters, so either the match or its surroundings must look random.
func isInBase64(text string, m match) bool {
	const shortestOutside, tooManyForChance = 24, 11
	value := text[m.from:m.to]
	run, outside := runAround(text, m, m.from, textscan.AnyBase64Chars.Has)
	if len(outside) < shortestOutside || len(run) < len(outside)+len(value) {
		return false
	}
	return textscan.HasBothCases(value) ||
		(countDigits(value) < tooManyForChance && textscan.HasDigit(outside) && textscan.ChangesCaseOften(outside))
}

// isInFraction reports whether a match begins with the decimal places of a number. A grouped one is more likely in a numbered list.
func isInFraction(text string, m match) bool {
	const longestGroup = 6
	if m.from < 2 || text[m.from-1] != '.' || !textscan.IsDigit(text[m.from-2]) {
		return false
	}
	isDottedName := strings.HasSuffix(strings.TrimRight(text[:m.from-1], "0123456789"), ".") // such as invoice.2024.NUMBER.pdf
	return !isDottedName && textscan.SkipDigits(text, m.from)-m.from > longestGroup
}

var uuid = regexp.MustCompile(`[[:xdigit:]]{8}(?:-[[:xdigit:]]{4}){3}-[[:xdigit:]]{12}`)

func isInUUID(text string, m match) bool {
	if strings.Count(text, "-") < 4 {
		return false
	}
	for _, place := range uuid.FindAllStringIndex(text, -1) {
		if place[0] < m.to && m.from < place[1] {
			return true
		}
	}
	return false
}

// isInIdentifier reports whether the byte at edge, the first or last of a match, belongs to a digest, a commit id or a random token.
func isInIdentifier(text string, m match, edge int) bool {
	const digestLength, longestLabels = 32, 32
	_, outside := runAround(text, m, edge, func(c byte) bool { return c < 0x80 && kindOf(rune(c)) != other })
	if len(outside) > longestLabels && textscan.HasDigit(outside) && countLetters(outside) > 1 {
		return true
	}
	// One letter is not enough: a D separates the card number from the expiry date on a magnetic stripe (ISO/IEC 7813). Short ids are in
	// lower case, unlike an IBAN that follows a digit.
	hex, outside := runAround(text, m, edge, isHexDigit)
	return textscan.HasDigit(outside) && countLetters(hex) > 1 && (len(hex) >= digestLength || hex == strings.ToLower(hex))
}

// runAround returns the longest run of accepted bytes that includes the offset at, and the part of that run that lies outside m.
func runAround(text string, m match, at int, accept func(byte) bool) (run, outside string) {
	if !accept(text[at]) {
		return "", ""
	}
	from, to := at, at
	for from > 0 && accept(text[from-1]) {
		from--
	}
	for to < len(text) && accept(text[to]) {
		to++
	}
	return text[from:to], text[from:max(from, m.from)] + text[min(to, m.to):to]
}

func isHexDigit(c byte) bool { return textscan.IsDigit(c) || ('a' <= c|0x20 && c|0x20 <= 'f') }

func countDigits(s string) (digits int) {
	for i := range len(s) {
		if textscan.IsDigit(s[i]) {
			digits++
		}
	}
	return digits
}

// countLetters counts the letters of a run of ASCII letters and digits.
func countLetters(run string) int { return len(run) - countDigits(run) }
