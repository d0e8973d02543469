package redaction

import (
	"regexp"
	"strconv"
	"strings"
	"testing"
	"unicode"
	"unicode/utf8"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// formats returns, by name, each way in which a text can be formatted.
func formats() map[string]func(string) string {
	punctuation := regexp.MustCompile(`[-_@.+*()\[\]#=:]`)
	all := map[string]func(string) string{"Markdown": func(text string) string { return punctuation.ReplaceAllString(text, `\$0`) }}
	for c := rune(utf8.RuneSelf); c <= 0xffff; c++ {
		if unicode.Is(unicode.Zs, c) {
			all[strconv.QuoteRuneToASCII(c)] = strings.NewReplacer(" ", string(c)).Replace
		} else if unicode.Is(unicode.Dash, c) {
			all[strconv.QuoteRuneToASCII(c)] = strings.NewReplacer("-", string(c)).Replace
		}
	}
	return all
}

func TestFormattedDataIsHiddenAndHashedLikePlainData(t *testing.T) {
	hashed := withAction(raftfsm.RedactionHash, class(Classes()...))
	hashed.HashKey = []byte("key")
	hashed.Patterns = []raftfsm.RedactionPattern{{Name: "employee", Expression: `E-[0-9]+`}}
	rules := newRules(t, hashed)
	key := strings.Repeat("aB3", 12)
	for _, plain := range []string{
		"ghp_" + key, "glpat-" + key[:20], "maria_lopez@corp.example", "+1 415-555-0142", "(415) 555-0142", "4111-1111-1111-1111",
		"4111 1111 1111 1111", "123-45-6789", "AB 12 34 56 C", "DE89 3704 0044 0532 0130 00", "E-17",
	} {
		want := textOf(rules.Arguments(appendQuoted(nil, plain)))
		if !strings.HasPrefix(want, `"[`) {
			t.Fatalf("the plain text %q became %s, want a hash", plain, want)
		}
		for name, format := range formats() {
			// Python writes each non-ASCII character as an escape.
			for _, quoted := range []string{string(appendQuoted(nil, format(plain))), strconv.QuoteToASCII(format(plain))} {
				if got := textOf(rules.Arguments(jsontext.Value(quoted))); got != want {
					t.Errorf("with %s, %s became %s, want %s", name, quoted, got, want)
				}
			}
		}
	}
}

func TestMaskKeepsTheFormattingAroundIt(t *testing.T) {
	mask := masker(t)
	for text, want := range map[string]string{
		`api\_key: aB3aB3aB3aB3aB3aB3 in my\_config`:        `api\_key: [secret] in my\_config`,
		`DB\_PASSWORD\=hunter2\*hunter2`:                    `DB\_PASSWORD\=[secret]`,
		`log: \"maria\\_lopez\\@corp.example\" \_`:          `log: \"[email]\" \_`,
		"e\u2011mail:\u00a0ann\u2011lee@my\u2011co.example": "e\u2011mail:\u00a0[email]",
		"Ask—ada@corp.example—2 days ahead":                 "Ask—[email]—2 days ahead",
		"ada.love\u00adlace@corp.\u200bexample":             "[email]",
		"+1 415\u200e-555\u200e-0142":                       "[phone]",
		"415\u2043555\u20430142":                            "[phone]",
		"DE8937040044\u00ad0532013000":                      "[iban]",
		"536-22-12\u00ad34":                                 "[national-id]",
		"41111111\u00ad11111111":                            "[card]",
		"415\u00ad555\u00ad0142":                            "[phone]",
	} {
		if got := mask(text); got != want {
			t.Errorf("masking %q = %q, want %q", text, got, want)
		}
	}
}

func TestHarmlessFormattedTextIsUnchanged(t *testing.T) {
	mask := masker(t)
	for _, plain := range []string{
		"Set max_retries in my_config", "1. See [the guide] (in a-b) #12", "2019-2020, pages 200-300", "2026-12-17 10:00:00",
		"41111111-1111-1111-8abc-0123456789ab", "react@19.0.0-rc.next",
	} {
		for name, format := range formats() {
			if got := mask(format(plain)); got != format(plain) {
				t.Errorf("with %s, masking %q = %q, want it unchanged", name, format(plain), got)
			}
		}
	}
}

func TestFormattedCopyOfAFieldIsHidden(t *testing.T) {
	rules := newRules(t, fields("$.login"))
	for _, copied := range []string{`ann\\_lee-2`, "ann_lee\u20112", `ann_lee\u20112`} {
		document := `{"login":"ann_lee-2","note":"by ` + copied + `"}`
		in := `{"content":[{"type":"text","text":` + string(appendQuoted(nil, document)) + `}]}`
		if got := textOf(rules.Result(jsontext.Value(in))); !strings.Contains(got, "by [hidden]") {
			t.Errorf("redacting %s = %s, want the note's copy hidden", in, got)
		}
	}
}

func FuzzInspectUTF8(f *testing.F) {
	for _, piece := range []string{
		"é", "設", "😀", "\ufffd", "\u2011", "\u00a0", " — ", "1—2", "\u0080", "\u07ff", "\u0800", "\ud7ff", "\ue000", "\uffff",
		"\x80", "\xc0\xaf", "\xc1\xbf", "\xc3", "\xe0\x9f\xbf", "\xe2\x80", "\xed\xa0\x80", "\xed\xbf\xbf", "\xf0\x8f\xbf\xbf", "\u2011\xff",
	} {
		for _, margin := range []string{"", "abc", strings.Repeat("a", 50)} {
			f.Add(margin + piece + margin + margin + margin)
		}
	}
	f.Fuzz(func(t *testing.T, text string) {
		wantValid, wantFormatting := utf8.ValidString(text), false
		for at, c := range text {
			_, size := utf8.DecodeRuneInString(text[at:])
			_, ok := plainCharacter(c, text[:at], text[at+size:])
			wantFormatting = wantFormatting || ok || !wantValid
		}
		if isValid, hasFormatting := inspectUTF8(text); isValid != wantValid || hasFormatting != wantFormatting {
			t.Errorf("inspectUTF8(%q) = %t, %t, want %t, %t", text, isValid, hasFormatting, wantValid, wantFormatting)
		}
	})
}
