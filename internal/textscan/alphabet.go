package textscan

import "unicode/utf8"

// Alphabet is a set of bytes.
type Alphabet [256]bool

const LettersAndDigits = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789"

// The alphabets are never modified.
var (
	HexChars       = NewAlphabet("0123456789abcdefABCDEF")
	CapitalChars   = NewAlphabet("ABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789")
	Alphanumerics  = NewAlphabet(LettersAndDigits)
	WordChars      = NewAlphabet(LettersAndDigits + "_")
	Base64Chars    = NewAlphabet(LettersAndDigits + "+/=")
	Base64URLChars = NewAlphabet(LettersAndDigits + "_-")
	AnyBase64Chars = NewAlphabet(LettersAndDigits + "+/_-")
	DottedChars    = NewAlphabet(LettersAndDigits + "_-.")
	TokenChars     = NewAlphabet(LettersAndDigits + "_-.~+/=") // those of a bearer token (RFC 6750 section 2.1)
	KeyChars       = NewAlphabet(LettersAndDigits + "_-.~+/=:")
	MarginChars    = NewAlphabet(" \t+-#0123456789:|→")
	Blanks         = NewAlphabet(" \t")
	WhiteSpace     = NewAlphabet(" \t\r\n")
)

func NewAlphabet(chars string) *Alphabet {
	var a Alphabet
	for i := range len(chars) {
		a[chars[i]] = true
	}
	return &a
}

// WithNonASCII returns a copy that also has the bytes of all other characters in UTF-8.
func (a Alphabet) WithNonASCII() *Alphabet {
	for c := utf8.RuneSelf; c < len(a); c++ {
		a[c] = true
	}
	return &a
}

func (a *Alphabet) Has(c byte) bool { return a[c] }

// Skip returns the end of the run of the alphabet's bytes that begins at the offset at.
func (a *Alphabet) Skip(text string, at int) int {
	for at < len(text) && a[text[at]] {
		at++
	}
	return at
}

// SkipBack returns the start of the run of the alphabet's bytes that ends at the offset at.
func (a *Alphabet) SkipBack(text string, at int) int {
	for at > 0 && a[text[at-1]] {
		at--
	}
	return at
}

// NextRun returns the next run of at least shortest bytes of the alphabet, or an empty range. It reads backwards from where such a run
// would end, and so skips most bytes of ordinary text. The alphabet must have no white space, and shortest must be at least WordSize.
func (a *Alphabet) NextRun(text string, at, shortest int) (from, to int) {
	for at+shortest <= len(text) {
		if spaces := flagSpaces(WordAt(text, at+shortest-WordSize)); spaces != 0 {
			at += shortest - WordSize + lastFlagged(spaces) + 1
			continue
		}
		gap := a.SkipBack(text[at:], shortest)
		if gap == 0 {
			return at, a.Skip(text, at+shortest)
		}
		at += gap
	}
	return len(text), len(text)
}
