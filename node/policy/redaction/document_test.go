package redaction

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

func pattern(expression string) raftfsm.Redaction {
	return raftfsm.Redaction{Patterns: []raftfsm.RedactionPattern{{Name: "found", Expression: expression}}}
}

func TestJSONWithNothingToHideIsSearchedOnce(t *testing.T) {
	const document = `[{"id":1234,"url":"https://shop.example/7","note":"two\nlines"}]`
	for _, r := range []raftfsm.Redaction{class("card"), class("email"), pattern(`E-\d+`)} {
		rules, searches := newRules(t, r), 0
		d := &rules.rules[0].detectors[0]
		search := d.search
		d.search = func(found []match, text string) []match {
			searches += strings.Count(text, "shop.example/7")
			return search(found, text)
		}
		if got := textOf(rules.Arguments(appendQuoted(nil, document))); got != string(appendQuoted(nil, document)) || searches != 1 {
			t.Errorf("%s: got %s after %d searches of the URL, want it unchanged after one", d.name, got, searches)
		}
	}
}

func TestDataThatOnlyThePlainTextOfJSONShowsIsHidden(t *testing.T) {
	for document, r := range map[string]raftfsm.Redaction{
		`["a","b\n","4111111111111111\u0031"]`: class("card"),
		`{"4111111111111111\u0031":1}`:         class("card"),
		`[4111111111111111e5]`:                 class("card"),
		`["\\U\\t@corp.example"]`:              class("email"),
		`{"pin":1234}`:                         pattern(`"pin":\d+`),
		`{"admin":true}`:                       pattern(`true`),
		`{"pin": 1234}`:                        pattern(`\s\d{4}`),
		`["two\nlines"]`:                       pattern(`\\n`),
	} {
		if _, applied, err := newRules(t, r).Arguments(appendQuoted(nil, document)); len(applied) == 0 {
			t.Errorf("nothing is hidden in %s (err %v)", document, err)
		}
	}
}

func TestPatternsThatCanMatchBetweenTokensAreRecognized(t *testing.T) {
	for expression, want := range map[string]bool{
		`E-\d+`: true, `(?i)\bemp[a-z]{2}\d\B`: true, `\p{Greek}+`: true,
		`a.b`: false, `(?s)a.b`: false, `a[^b]`: false, `a\W`: false, `a,b`: false, `a b`: false,
		`^a1`: false, `(?m)a1$`: false, `(?i)NUL`: false,
	} {
		search, _ := parsePattern(expression)
		if got := patternStaysInTokens(expression, search); got != want {
			t.Errorf("patternStaysInTokens(%q) = %t, want %t", expression, got, want)
		}
	}
}

// nearMisses generates JSON whose tokens are almost sensitive, because only a document without a match takes the shortcut.
type nearMisses struct {
	*rand.Rand
	samples []string
}

func newNearMisses(seed uint64) nearMisses {
	g := nearMisses{Rand: rand.New(rand.NewPCG(seed, 0)), samples: []string{"E-17", "a@b.c", "git@b.c", "a%40b.c"}}
	for _, name := range Classes() {
		g.samples = append(g.samples, samples()[name]...)
	}
	return g
}

func (g nearMisses) oneOf(choices ...string) string { return choices[g.IntN(len(choices))] }

func (g nearMisses) noise() string {
	return g.oneOf("", "", "", "1", "0.", "a", "é", "設", " ", "-", "+", "/", ":", "\n", "\t", "\x01", `"`, `\`, `\U`, `\t`,
		`\u0031`, `\u00`, `\-`, "\u2011", "\u200b", "[32m", "32m", "%3A", "'", "IBAN", "git", "deadbeef12", "@")
}

// text returns a sample with a gap, or with other characters in and around it.
func (g nearMisses) text() string {
	sample := []rune(g.oneOf(g.samples...))
	cut := []int{0, 1, len(sample) - 1, len(sample), g.IntN(len(sample))}[g.IntN(5)]
	return g.noise() + g.noise() + g.oneOf(string(sample[:cut]), "") + g.noise() + g.oneOf(string(sample[cut:]), "") + g.noise()
}

func (g nearMisses) quote(text string) string {
	quoted := string(appendQuoted(nil, text))
	if g.IntN(3) > 0 {
		return quoted
	}
	escapes := [][2]string{{"1", `\u0031`}, {"@", `\u0040`}, {"/", `\/`}, {"é", `\u00e9`}, {"-", `\u002d`}, {`\\`, `\u005c`}}
	escape := escapes[g.IntN(len(escapes))]
	return strings.Replace(quoted, escape[0], escape[1], 1)
}

func (g nearMisses) document(depth int) string {
	value := func() string {
		switch kind := g.IntN(8); {
		case kind == 0 && depth > 0:
			return g.quote(g.document(depth - 1))
		case kind == 1:
			return g.oneOf("", "-", "0.") + g.oneOf("4111111111111111", "411111111111111", "4111", "17") +
				g.oneOf("", ".0", "e1", "E-17", "e+1234567")
		case kind == 2:
			return g.oneOf("true", "null", "[]")
		}
		return g.quote(g.text())
	}
	space := g.oneOf("", "", " ", "\n\t")
	if g.IntN(2) == 0 {
		return "{" + space + g.quote(g.text()) + ":" + space + value() + space + "}"
	}
	return "[" + value() + g.oneOf("", ","+space+value()) + "]"
}

// shortcutRules returns sets of rules that take the shortcut, or that nearly qualify for it. Each class is alone in one.
func shortcutRules(t testing.TB) (all []*Rules) {
	for _, name := range Classes() {
		all = append(all, newRules(t, class(name)))
	}
	for _, expression := range []string{`E-\d+`, `\b[a-z]\d`, `1\B-`, `\\[nu]`, `\d{4}"`, `1,`, `e$`, `ull`} {
		all = append(all, newRules(t, pattern(expression)))
	}
	return append(all, newRules(t, class(Classes()...)), newRules(t, class("card", "email"), fields("$..a")))
}

// compareWithTwoSearches fails the test unless the rules redact a document as they do if they always search its plain text too.
func compareWithTwoSearches(t *testing.T, rules *Rules, document string) {
	t.Helper()
	twice := *rules
	twice.staysInTokens = false
	message := appendQuoted(nil, strings.ToValidUTF8(document, "?"))
	if got, want := textOf(rules.Arguments(message)), textOf(twice.Arguments(message)); got != want {
		t.Fatalf("%s by %s:\n got %s\nwant %s", document, rules.rules[0].detectors[0].name, got, want)
	}
}

func TestOneSearchHidesWhatTwoSearchesHide(t *testing.T) {
	all, g := shortcutRules(t), newNearMisses(1)
	for range 4000 {
		document := g.document(maxNesting + 1)
		for _, rules := range all {
			compareWithTwoSearches(t, rules, document)
		}
	}
}

func FuzzOneSearchHidesWhatTwoSearchesHide(f *testing.F) {
	all, g := shortcutRules(f), newNearMisses(2)
	for seed := range uint64(20) {
		f.Add(seed, g.document(1))
	}
	f.Fuzz(func(t *testing.T, seed uint64, document string) {
		generated := newNearMisses(seed).document(maxNesting + 1)
		for _, rules := range all {
			compareWithTwoSearches(t, rules, document)
			compareWithTwoSearches(t, rules, generated)
		}
	})
}

// A class sees the same in a string as it does in the whole document, whatever the neighbouring tokens are.
func TestClassesDoNotLookBeyondAToken(t *testing.T) {
	g, searches := newNearMisses(3), classes()
	delete(searches, ClassSecret) // it never searches a whole document
	for range 10_000 {
		before, text, after := g.text()+`"`, g.text(), `"`+g.text()
		for name, search := range searches {
			var got []match
			for _, m := range search(nil, before+text+after) {
				if m.to > len(before)-1 && m.from < len(before)+len(text)+1 {
					got = append(got, match{m.from - len(before), m.to - len(before)})
				}
			}
			if want := search(nil, text); !slices.Equal(got, want) {
				t.Fatalf("%s finds %v in %q between %q and %q, and %v in it alone", name, got, text, before, after, want)
			}
		}
	}
}
