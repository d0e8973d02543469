package conceal

import (
	"bytes"
	"encoding/binary"
	"math/bits"
	"sync"
)

// search finds secrets in plain, escaped and Base64 form.
//
// Each spelling of a secret is called a form, and the first 12 bytes of a form are its head. Comparing every form at every offset would be
// too slow, so the search first looks for heads.
//
// A head in a response either contains an escape or appears literally. The first case is found by checking around each backslash and
// percent sign. For the second, the search samples four bytes (a window) at every ninth offset. Any run of 12 bytes contains one whole
// sample, and a bitmap tells whether a sample occurs in a head.
type search struct {
	// forms returns every spelling of the secrets, plain and in Base64. It builds them on first use, which is rare, because for a long token
	// they need more memory than the rest of this struct.
	forms   func() [][]byte
	heads   [][]byte                   // the first 12 characters of each form
	windows [1 << hashBits / 64]uint64 // a bitmap with one bit set for the hash of each run of 4 bytes in heads
	roles   [256]role
	// The characters " and n, each repeated 8 times, for skipping \" and \n quickly; zero if a secret may contain that escape.
	commonEscapes [2]uint64
	// hasEvenEscapes is set if a secret may contain a backslash before a byte with an even value, such as a dot.
	hasEvenEscapes bool
}

const (
	window   = 4
	stride   = minSecretLen - window + 1
	hashBits = 14
)

// role is a set of flags that says where a byte value occurs in the secrets. It lets the search skip most bytes with one table lookup.
type role uint8

const (
	first   role = 1 << iota // a secret in a response can begin with this byte
	inHead                   // this byte occurs in the first 12 bytes of some spelling of a secret
	slashed                  // like inHead, and a response may write the byte with a backslash before it
)

func hash(text []byte) uint32 {
	return binary.LittleEndian.Uint32(text) * 0x9E3779B1 >> (32 - hashBits)
}

func newSearch(secrets [][]byte) *search {
	s := &search{forms: sync.OnceValue(func() (forms [][]byte) {
		for _, secret := range secrets {
			forms = append(forms, formsOf(secret)...)
		}
		return forms
	})}
	s.roles['\\'], s.roles['%'] = first, first
	for _, secret := range secrets {
		const enough = 64 // this many bytes of a secret suffice to compute the first 12 bytes of each spelling
		secret = secret[:min(enough, len(secret))]
		s.learnBackslashes(secret)
		for _, form := range formsOf(secret) {
			s.learnHead(form[:min(minSecretLen, len(form))])
		}
	}
	for i, c := range []byte(`"n`) {
		if s.roles[c]&slashed == 0 {
			s.commonEscapes[i] = uint64(c) * ones
		}
	}
	for c := 0; c < len(s.roles); c += 2 {
		s.hasEvenEscapes = s.hasEvenEscapes || (s.roles[c]|s.roles['u'])&slashed != 0
	}
	return s
}

// learnHead adds head, the first 12 bytes of one spelling of a secret, to the lookup tables.
func (s *search) learnHead(head []byte) {
	s.heads = append(s.heads, head)
	for i, c := range head {
		s.roles[c] |= inHead
		if !isAlphanumeric(c) { // only punctuation can be escaped by a plain backslash; \n or \t would be another character
			s.roles[c] |= slashed
		}
		if i+window <= len(head) {
			h := hash(head[i:])
			s.windows[h/64] |= 1 << (h % 64)
		}
	}
	s.roles[head[0]] |= first
}

// learnBackslashes records in s.roles that a secret contains backslashes, and which bytes follow them.
func (s *search) learnBackslashes(secret []byte) {
	for i, c := range secret {
		if c == '\\' {
			s.roles[c] |= inHead
		} else if i > 0 && secret[i-1] == '\\' {
			s.roles[c] |= slashed
		}
	}
}

func isAlphanumeric(c byte) bool {
	return ('0' <= c && c <= '9') || ('a' <= c|0x20 && c|0x20 <= 'z')
}

// span is the byte range of a secret in a text.
type span struct{ from, to int }

func (s span) overwrite(text []byte) {
	for i := s.from; i < s.to; i++ {
		text[i] = '*'
	}
}

// find returns the byte ranges of the secrets in text. more says whether further text will follow. If so, rest is the offset at which a
// secret may begin that is cut off by the end of text, or len(text) if there is none. If not, a cut-off secret counts as a match once it
// has minSecretLen characters.
func (s *search) find(text []byte, more bool) (found []span, rest int) {
	p := pass{search: s, text: text, more: more, rest: len(text)}
	p.backslashes()
	p.percentSigns()
	p.plain()
	if more {
		next := 0
		for _, secret := range p.found {
			next = max(next, secret.to)
		}
		p.near(len(text)-1, next)
	}
	return p.found, p.rest
}

// pass holds the state of one call to find.
type pass struct {
	*search
	text  []byte
	more  bool
	found []span
	rest  int
}

// plain finds the secrets that appear without escapes. It samples four bytes at every stride, and looks closer only if they occur in the
// first 12 bytes of a secret.
func (p *pass) plain() {
	next := 0
	for i := p.sample(p.text, stride-1); i+window <= len(p.text); i = p.sample(p.text, i+stride) {
		next = p.near(i, next)
	}
}

// sample returns the first offset, counting from i in strides, whose window may occur in a head. If there is none, no window fits there.
func (s *search) sample(text []byte, i int) int {
	has := func(text []byte) uint64 {
		h := hash(text)
		return s.windows[h/64] >> (h % 64)
	}
	for ; i+4*stride <= len(text); i += 4 * stride {
		four := text[i : i+4*stride : i+4*stride]
		if (has(four)|has(four[stride:])|has(four[2*stride:])|has(four[3*stride:]))&1 != 0 {
			break
		}
	}
	for i+window <= len(text) && has(text[i:])&1 == 0 {
		i += stride
	}
	return i
}

// backslashes looks for secrets around each backslash escape whose character occurs in the first 12 bytes of a secret.
func (p *pass) backslashes() {
	next := 0
	for i := p.escape(0); i < len(p.text); {
		c, size := unescape(p.text[i:])
		if size == 0 {
			p.near(i, next)
			return
		}
		role := inHead
		if p.text[i+size-2] == '\\' {
			role = slashed
		}
		if p.roles[c]&role != 0 || p.roles['u']&slashed != 0 { // check every escape if a secret itself contains \u, which would be misread as one
			next = p.near(i, next)
		}
		i = p.escape(i + size)
	}
}

// escape returns the offset of the next backslash escape other than \" and \n. Nested JSON is full of those two, so comparing eight bytes
// at a time is faster than stopping at each backslash.
func (p *pass) escape(from int) int {
	ahead := bytes.IndexByte(p.text[from:], '\\')
	if ahead < 0 {
		return len(p.text)
	}
	i := from + ahead
	text := p.text
	usual := p.commonEscapes
	if !p.hasEvenEscapes {
		i = skipEvenEscapes(text, i)
	}
	for ; i+9 <= len(text); i += 8 {
		eight, behind := binary.LittleEndian.Uint64(text[i:]), binary.LittleEndian.Uint64(text[i+1:])
		last := equal(eight, '\\'*ones) &^ equal(behind, '\\'*ones)
		if found := last &^ equal(behind, usual[0]) &^ equal(behind, usual[1]); found != 0 {
			return p.withBackslashes(i + bits.TrailingZeros64(found)/8 + 1)
		}
	}
	if ahead = bytes.IndexByte(p.text[i:], '\\'); ahead < 0 {
		return len(p.text)
	}
	return p.withBackslashes(i + ahead + 1)
}

// skipEvenEscapes skips the bytes in which each backslash precedes a byte with an even value, as in \", \\, \n and \t. The escapes that can
// matter for most secrets are odd (\u, \/, \-, \_, \+), and one test finds them all.
func skipEvenEscapes(text []byte, i int) int {
	odd := func(text []byte) uint64 {
		differ := (binary.LittleEndian.Uint64(text) ^ '\\'*ones) | (ones &^ binary.LittleEndian.Uint64(text[1:]))
		return (differ - ones) &^ differ
	}
	for ; i+33 <= len(text); i += 32 {
		if run := text[i : i+33 : i+33]; (odd(run)|odd(run[8:])|odd(run[16:])|odd(run[24:]))&(0x80*ones) != 0 {
			break
		}
	}
	return i
}

// ones, multiplied by a byte, repeats that byte eight times.
const ones = 0x0101010101010101

// equal compares a and b bytewise, and sets the high bit of each byte that is equal.
func equal(a, b uint64) uint64 {
	const low = 0x7f * ones
	differ := a ^ b
	return ^(differ&low + low | differ | low)
}

// percentSigns looks for secrets around each percent escape whose character occurs in the first 12 bytes of a secret.
func (p *pass) percentSigns() {
	next := 0
	for i := 0; ; i++ {
		ahead := bytes.IndexByte(p.text[i:], '%')
		if ahead < 0 {
			return
		}
		i += ahead
		if c, size := unescape(p.text[i:]); size == 0 || p.roles[c]&inHead != 0 {
			next = p.near(i, next)
		}
	}
}

// near searches for secrets that start at the offset place or up to 11 bytes before it. It skips the offsets before next, which are already
// checked, and returns the first offset that is still unchecked.
func (p *pass) near(place, next int) int {
	at := max(next, place-minSecretLen+1)
	for at <= place && at < p.rest {
		switch end, open := p.secretAt(at); {
		case open:
			p.rest = p.withBackslashes(at)
		case end > at:
			p.found = append(p.found, span{p.withBackslashes(at), end})
			at = end
		default:
			at++
		}
	}
	return at
}

// withBackslashes extends a match backwards over the backslashes before it. If they remained, they would escape an asterisk and make the
// JSON invalid.
func (p *pass) withBackslashes(at int) int {
	from := at
	for from > 0 && at-from < maxEscapeLen && p.text[from-1] == '\\' {
		from--
	}
	return from
}

// secretAt returns the end of the longest secret that starts at the offset. open reports whether a secret may continue beyond the text.
func (p *pass) secretAt(at int) (end int, open bool) {
	text := p.text[at:]
	if p.roles[text[0]]&first == 0 {
		return 0, false
	}
	begins := false
	for _, head := range p.heads {
		n, known := match(text, head)
		begins = begins || (n > 0 && known == len(head))
		open = open || (p.more && n > 0 && known < len(head))
	}
	if !begins {
		return 0, open
	}
	for _, form := range p.forms() {
		n, known := match(text, form)
		switch {
		case n == 0:
		case known == len(form), !p.more && known >= minSecretLen:
			end = max(end, at+n)
		default:
			open = open || p.more
		}
	}
	return end, open
}
