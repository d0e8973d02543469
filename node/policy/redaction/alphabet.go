package redaction

import "unicode/utf8"

// alphabet is a set of bytes.
type alphabet [256]bool

const lettersAndDigits = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789"

// The alphabets are never modified.
var (
	hexChars       = newAlphabet("0123456789abcdefABCDEF")
	capitalChars   = newAlphabet("ABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789")
	alphanumerics  = newAlphabet(lettersAndDigits)
	wordChars      = newAlphabet(lettersAndDigits + "_")
	base64Chars    = newAlphabet(lettersAndDigits + "+/=")
	base64URLChars = newAlphabet(lettersAndDigits + "_-")
	anyBase64Chars = newAlphabet(lettersAndDigits + "+/_-")
	dottedChars    = newAlphabet(lettersAndDigits + "_-.")
	tokenChars     = newAlphabet(lettersAndDigits + "_-.~+/=") // those of a bearer token (RFC 6750 section 2.1)
	keyChars       = newAlphabet(lettersAndDigits + "_-.~+/=:")
	marginChars    = newAlphabet(" \t+-#0123456789:|→")
	blanks         = newAlphabet(" \t")
	whiteSpace     = newAlphabet(" \t\r\n")
)

func newAlphabet(chars string) *alphabet {
	var a alphabet
	for i := range len(chars) {
		a[chars[i]] = true
	}
	return &a
}

// withNonASCII returns a copy that also has the bytes of all other characters in UTF-8.
func (a alphabet) withNonASCII() *alphabet {
	for c := utf8.RuneSelf; c < len(a); c++ {
		a[c] = true
	}
	return &a
}

func (a *alphabet) has(c byte) bool { return a[c] }

// skip returns the end of the run of the alphabet's bytes that begins at the offset at.
func (a *alphabet) skip(text string, at int) int {
	for at < len(text) && a[text[at]] {
		at++
	}
	return at
}

// skipBack returns the start of the run of the alphabet's bytes that ends at the offset at.
func (a *alphabet) skipBack(text string, at int) int {
	for at > 0 && a[text[at-1]] {
		at--
	}
	return at
}

// nextRun returns the next run of at least shortest bytes of the alphabet, or an empty range. It reads backwards from where such a run
// would end, and so skips most bytes of ordinary text. The alphabet must have no white space, and shortest must be at least wordSize.
func (a *alphabet) nextRun(text string, at, shortest int) (from, to int) {
	for at+shortest <= len(text) {
		if spaces := flagSpaces(wordAt(text, at+shortest-wordSize)); spaces != 0 {
			at += shortest - wordSize + lastFlagged(spaces) + 1
			continue
		}
		gap := a.skipBack(text[at:], shortest)
		if gap == 0 {
			return at, a.skip(text, at+shortest)
		}
		at += gap
	}
	return len(text), len(text)
}
