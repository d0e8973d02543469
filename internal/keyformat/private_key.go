package keyformat

import (
	"strings"

	"github.com/sallyport-gateway/sallyport/internal/textscan"
)

const (
	armorDashes       = "-----"
	shortestKeyLine   = 32
	LongestKeyHeaders = 384 // between the BEGIN line and the first line in base64
	longestKeyGap     = 64  // between two lines of a truncated key: enough for a log's timestamp and level
)

// findPrivateKeys finds private keys in the text encodings of RFC 7468, OpenSSH and OpenPGP. It also finds those that lack their start or
// their end, because a part of a key can be enough to compute the rest.
func findPrivateKeys(text string, found func(from, to int)) {
	for at := 0; ; {
		bodyAt := at
		body, _, ok := strings.Cut(text[at:], armorDashes)
		if !ok {
			return
		}
		at = len(text) - len(strings.TrimLeft(text[at+len(body):], "-"))
		from := at - len(armorDashes)
		if header := privateArmorLength(text[from:], "BEGIN "); header > 0 {
			length := privateKeyLength(text[from+header:])
			at = from + header + length
			if length > 0 {
				found(from, at)
			}
		} else if footer := privateArmorLength(text[from:], "END "); footer > 0 {
			at = from + footer
			if start, ok := startOfLastKeyLines(body); ok {
				found(bodyAt+start, at)
			}
		}
	}
}

// privateArmorLength returns the length of a private key's BEGIN or END line at the start of text, or 0.
func privateArmorLength(text, word string) int {
	const longest = 64
	text = text[:min(len(text), longest)]
	label, rest, isClosed := strings.Cut(strings.TrimLeft(text, "-"), armorDashes) // a diff adds a dash
	if !isClosed || !strings.HasPrefix(label, word) || !strings.Contains(label, "PRIVATE KEY") {
		return 0
	}
	return len(text) - len(rest)
}

// privateKeyLength returns the length of the key that follows a BEGIN line, or 0 if the line is only mentioned. Anything may stand between
// the lines of a key, because tools add line numbers, quotes and indentation.
func privateKeyLength(text string) int {
	body, _, _ := strings.Cut(text, armorDashes)
	lines := nextKeyLines(body, 0)
	if lines.from == lines.to || lines.from > LongestKeyHeaders {
		return 0
	}
	if footer := privateArmorLength(text[len(body):], "END "); footer > 0 {
		return len(body) + footer
	}
	return lines.to
}

type span struct{ from, to int }

// nextKeyLines returns the next lines in base64 that follow each other closely, or an empty span.
func nextKeyLines(text string, at int) (lines span) {
	lines.from, lines.to = textscan.Base64Chars.NextRun(text, at, shortestKeyLine)
	for {
		from, to := textscan.Base64Chars.NextRun(text, lines.to, shortestKeyLine/2)
		if from == to || from > lines.to+longestKeyGap {
			return lines
		}
		lines.to = to
	}
}

// startOfLastKeyLines returns the offset of the lines in base64 with which text ends.
func startOfLastKeyLines(text string) (start int, ok bool) {
	for lines := nextKeyLines(text, 0); lines.from < lines.to; lines = nextKeyLines(text, lines.to) {
		if len(text)-lines.to <= 2*longestKeyGap { // the last line may be too short to be recognised
			return lines.from, true
		}
	}
	return 0, false
}

// ReadArmor reports whether a line of text has the dashes of a BEGIN or END line, and whether a private key follows on the next lines.
func ReadArmor(line string) (isArmor, opensKey bool) {
	_, rest, isArmor := strings.Cut(line, armorDashes)
	header := privateArmorLength(rest, "BEGIN ")
	return isArmor, header > 0 && len(rest)-header < shortestKeyLine
}

// StartOfKeyLine returns the offset at which a line has enough base64 to continue a private key.
func StartOfKeyLine(line string) (start int, ok bool) {
	from, to := textscan.Base64Chars.NextRun(line, 0, shortestKeyLine/2)
	return from, from < to
}
