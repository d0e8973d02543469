package redaction

import "github.com/sallyport-gateway/sallyport/internal/textscan"

// sieveBytes is how many bytes a sieve reads. More would rule out few further places.
const sieveBytes = 8

// sieve rules out most runs of digits for several forms at once. A guess is a form together with the offset of the run in its match, and
// has one bit. sieve[i][c] has the guesses that allow the byte c at the distance i from the start of the run.
type sieve [sieveBytes][256]uint64

// newSieve returns a sieve for forms that have at most lead bytes before their first digit.
func newSieve(lead int, forms []*form) *sieve {
	s, guesses := new(sieve), 0
	for _, f := range forms {
		for offset := 0; offset <= lead; offset++ {
			guess := uint64(1) << (guesses % 64) // guesses that share a bit only rule out less
			guesses++
			for i := range s {
				for c := range s[i] {
					if f.allows(byte(c), offset+i) {
						s[i][c] |= guess
					}
				}
			}
			if !f.allowsNonDigit(offset) { // the run cannot start later
				break
			}
		}
	}
	return s
}

// passes reports whether a match may have its first digit at the start of text.
func (s *sieve) passes(text string) bool {
	guesses := ^uint64(0)
	for i := range min(len(text), sieveBytes) {
		if guesses &= s[i][text[i]]; guesses == 0 {
			return false
		}
	}
	return true
}

// allows reports whether a match may have the byte c at an offset.
func (f *form) allows(c byte, offset int) bool {
	return offset >= f.shortest || f.allowed[c]&(1<<offset) != 0
}

func (f *form) allowsNonDigit(offset int) bool {
	for c := range f.allowed {
		if !textscan.IsDigit(byte(c)) && f.allows(byte(c), offset) {
			return true
		}
	}
	return false
}
