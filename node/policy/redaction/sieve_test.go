package redaction

import (
	"math/rand/v2"
	"regexp"
	"testing"

	"github.com/sallyport-gateway/sallyport/internal/textscan"
)

func TestSievePassesEveryMatchOfItsForms(t *testing.T) {
	const lead, alphabet = 3, "ab1122 -+"
	random := rand.New(rand.NewPCG(4, 0))
	for expression, shortest := range map[string]int{
		`\+1[ -]?[12]{3}`: 5, `[a-b]{0,3}1-2`: 3, `(?:ab |\+)?[12]+a`: 2, `[a1]{3}[12ab -]{7}`: 10,
	} {
		forms := []*form{newForm(`2222`, 4, nil), newForm(expression, shortest, nil)}
		s, whole, matches := newSieve(lead, forms), regexp.MustCompile(`\A(?:`+expression+`)`), 0
		for range 20_000 {
			var text string
			for range 1 + random.IntN(12) {
				text += string(alphabet[random.IntN(len(alphabet))])
			}
			if digit := textscan.NextDigit(text, 0); digit <= lead && whole.MatchString(text) {
				if matches++; !s.passes(text[digit:]) {
					t.Fatalf("the sieve of %s rules out %q", expression, text)
				}
			}
		}
		if matches == 0 {
			t.Errorf("no random text matches %s", expression)
		}
	}
}

func TestSieveRulesOutADate(t *testing.T) {
	if newSieve(len("GB"), []*form{newForm(`[A-Z]{2}[0-9]{13}`, 15, nil)}).passes("2026-12-17") {
		t.Error("the sieve passes a date")
	}
}
