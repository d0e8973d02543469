package redaction

import (
	"regexp"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/sallyport-gateway/sallyport/internal/textscan"
)

// maxLabel is the length of the longest part of a domain name (RFC 1035 section 2.3.4).
const maxLabel = 63

func findEmails(found []match, text string) []match {
	found = findAddresses(found, text, "@")
	if strings.IndexByte(text, '%') < 0 { // much faster than the search for three bytes
		return found
	}
	return findAddresses(found, text, "%40")
}

// findAddresses finds the email addresses in which the @ is written as sign.
func findAddresses(found []match, text, sign string) []match {
	for end := 0; ; {
		at := strings.Index(text[end:], sign)
		if at < 0 {
			return found
		}
		limit := end
		at += end
		end = at + len(sign)
		domain := text[end : end+domainLength(text[end:])]
		after := text[end+len(domain):]
		if domain == "" || isVersion(domain) || isGitRemote(text[:at], after) {
			continue
		}
		if from := localPartStart(text, limit, at, after); from < at {
			end += len(domain)
			found = append(found, match{from, end})
		}
	}
}

var (
	// version also matches the scale of an image, as in icon@2x.png.
	version = regexp.MustCompile(`\A(?:v?[0-9]+\.(?:[0-9]+\.[0-9]|(?:[0-9]+\.)?x\z)|[0-9]x\.(?:png|jpe?g|gif|svg|webp)\z)`)
	// gitUser allows for an escaped line break before the name, because a text is also searched before its escapes are decoded.
	gitUser = regexp.MustCompile(`(?:\A|[^\pL\pN._-]|\\[nrt])git\z`)
	gitPath = regexp.MustCompile(`\A(?:\\*/|:[\w.~-]*(?:\\*/|\.git))`)
)

// isVersion reports whether what follows an @ is the version of a package, as in react@19.0.0-rc.next.
func isVersion(domain string) bool {
	return textscan.IsDigit(strings.TrimPrefix(domain, "v")[0]) && version.MatchString(domain)
}

// isGitRemote reports whether the texts before an @ and after its domain make it a remote, such as git@github.com:org/repo. Other users
// are not exempt, because what follows their colon may be a password.
func isGitRemote(before, after string) bool {
	const window = 256
	return strings.HasSuffix(before, "git") && gitUser.MatchString(before[max(0, len(before)-window):]) &&
		gitPath.MatchString(after[:min(len(after), window)])
}

func isAlphanumeric(c rune) bool {
	if c < utf8.RuneSelf {
		return textscan.Alphanumerics.Has(byte(c))
	}
	return unicode.IsLetter(c) || unicode.IsNumber(c)
}

// domainLength returns the length of the domain name of two or more labels with which text starts, or 0. The last label begins with a
// letter, as every top-level domain does (RFC 1123 section 2.1).
func domainLength(text string) (length int) {
	for end := labelLength(text); end > 0 && end < len(text) && text[end] == '.'; {
		next := labelLength(text[end+1:])
		if next == 0 {
			break
		}
		if !textscan.IsDigit(text[end+1]) {
			length = end + 1 + next
		}
		end += 1 + next
	}
	return length
}

// labelLength returns the length of the longest label with which text starts: letters and numbers, with hyphens only between them.
func labelLength(text string) (length int) {
	end := textscan.Alphanumerics.Skip(text, 0)
	if end <= maxLabel && (end == len(text) || (text[end] < utf8.RuneSelf && text[end] != '-')) { // the usual label
		return end
	}
	count := 0
	for at, c := range text {
		switch count++; {
		case count > maxLabel, at > 0 && text[0] < utf8.RuneSelf && isWrittenWithoutSpaces(c):
			return length
		case isAlphanumeric(c):
			length = at + utf8.RuneLen(c)
		case c != '-' || at == 0:
			return length
		}
	}
	return length
}
