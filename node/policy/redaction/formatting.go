package redaction

import (
	"iter"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/sallyport-gateway/sallyport/internal/textscan"
)

// Formatting is what a converter or a word processor does to a value without changing how it reads: Markdown's backslash before a
// punctuation mark, and the dashes and spaces of Unicode. The searches know nothing of it. A text that has formatting is searched a second
// time in its plain form, and the matches are hidden in the original, so the rest of the text keeps its formatting.

// markdownEscapes are the characters that a backslash escapes in CommonMark, without the three that unescape decodes.
var markdownEscapes = textscan.NewAlphabet("!#$%&'()*+,-.:;<=>?@[]^_`{|}~")

const (
	softHyphen, zeroWidthSpace, wordJoiner, zeroWidthNoBreakSpace = '\u00ad', '\u200b', '\u2060', '\ufeff'
	emDash, horizontalBar, hyphenBullet                           = '\u2014', '\u2015', '\u2043'
)

// plainForms maps the spaces, dashes and invisible characters of Unicode to ASCII. It is never modified.
var plainForms = func() map[rune]string {
	forms := map[rune]string{softHyphen: "", zeroWidthSpace: "", wordJoiner: "", zeroWidthNoBreakSpace: "", hyphenBullet: "-"}
	// Address books put the marks of direction into the phone numbers that are copied from them.
	for plain, table := range map[string]*unicode.RangeTable{" ": unicode.Zs, "-": unicode.Dash, "": unicode.Bidi_Control} {
		for _, r := range table.R16 {
			for c := rune(r.Lo); c <= rune(r.Hi); c += rune(r.Stride) {
				if c >= utf8.RuneSelf {
					forms[c] = plain
				}
			}
		}
	}
	return forms
}()

// plainCharacter returns the plain form of the character c between two texts. It returns false if c is not formatting.
func plainCharacter(c rune, before, after string) (plain string, ok bool) {
	switch {
	case strings.HasSuffix(before, " ") && strings.HasPrefix(after, " "): // the character is part of no value
		return "", false
	case c == emDash, c == horizontalBar:
		return "-", isInCode(before, after)
	case c == softHyphen && before != "" && textscan.IsDigit(before[len(before)-1]): // text from a PDF often has it for a visible hyphen
		return "-", true
	}
	plain, ok = plainForms[c]
	return plain, ok
}

// codeBytes are the bytes of the word around a long dash.
var codeBytes = textscan.NewAlphabet(textscan.LettersAndDigits + "_-.@()").WithNonASCII()

// isInCode reports whether a long dash between two texts joins the parts of a number or a key. Otherwise it sets off a clause, and English
// does that without spaces: the word after "ada@corp.example—" is no part of the address.
func isInCode(before, after string) bool {
	const window = 64
	before, after = before[max(0, len(before)-window):], after[:min(len(after), window)]
	before, after = before[codeBytes.SkipBack(before, len(before)):], after[:codeBytes.Skip(after, 0)]
	if before == "" || after == "" || strings.Contains(before, "@") || strings.Contains(after, "@") {
		return false
	}
	return textscan.HasDigit(before) || textscan.HasDigit(after)
}

func hasMarkdownEscape(text string) bool {
	for at := 0; at < len(text); at += len(`\_`) {
		ahead := strings.IndexByte(text[at:], '\\')
		if ahead < 0 {
			break
		}
		at += ahead
		if at+1 < len(text) && markdownEscapes.Has(text[at+1]) {
			return true
		}
	}
	return false
}

// plainReadings returns the plain forms of a text, and where each differs from it. A soft hyphen after a digit has two readings: it may
// stand for a visible hyphen, or only mark where a long number may break.
func plainReadings(text string) iter.Seq2[string, escapes] {
	return func(yield func(string, escapes) bool) {
		plain, found := removeFormatting(text, false)
		if !yield(plain, found) || !strings.ContainsRune(text, softHyphen) {
			return
		}
		if other, found := removeFormatting(text, true); other != plain {
			yield(other, found)
		}
	}
}

func removeFormatting(text string, dropsSoftHyphens bool) (plain string, found escapes) {
	var out strings.Builder
	out.Grow(len(text))
	copied := 0
	replace := func(from, to int, with string) {
		out.WriteString(text[copied:from])
		out.WriteString(with)
		copied = to
		found = append(found, struct{ original, decoded int32 }{int32(to), int32(out.Len())})
	}
	for at := 0; at < len(text); {
		rare := skipCommon(text, at)
		for ; at < rare; at += len(`\_`) {
			ahead := strings.IndexByte(text[at:rare], '\\')
			if ahead < 0 {
				break
			}
			at += ahead
			if at+1 < rare && markdownEscapes.Has(text[at+1]) {
				replace(at, at+len(`\_`), text[at+1:at+2])
			}
		}
		c, size := utf8.DecodeRuneInString(text[rare:])
		at = rare + size
		if c == softHyphen && dropsSoftHyphens {
			replace(rare, at, "")
		} else if with, ok := plainCharacter(c, text[:rare], text[at:]); ok {
			replace(rare, at, with)
		}
	}
	out.WriteString(text[copied:])
	return out.String(), found
}
