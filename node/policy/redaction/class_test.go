package redaction

import (
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"testing"
	"time"
)

// masker returns a function that masks every built-in class of sensitive data, such as email addresses and card numbers, in a text.
func masker(t *testing.T) func(string) string {
	rules := newRules(t, class(Classes()...))
	return func(text string) string { return (&pass{rules: rules, budget: MaxBytes}).hide(text, inText) }
}

func TestSensitiveDataIsDetectedInUnusualSurroundingText(t *testing.T) {
	mask := masker(t)
	for text, want := range map[string]string{
		"IBANDE89370400440532013000":                                        "IBAN[iban]",
		"IBAN DE89 3704 0044 0532 0130 00 BIC COBADEFF":                     "IBAN [iban] BIC COBADEFF",
		"account1DE89370400440532013000":                                    "account1[iban]",
		"20240115de89370400440532013000":                                    "20240115[iban]",
		"20240115de89370400440532013000eur000000012500mueller0001ref123456": "20240115[iban]eur000000012500mueller0001ref123456",
		"7be68539007547034 ":                                                "7[iban] ",
		"iban=de89370400440532013000":                                       "iban=[iban]",
		"DE89\u00a03704\u00a00044\u00a00532\u00a00130\u00a000":              "[iban]",
		"cc4111111111111111":                                                "cc[card]",
		"card4111111111111111exp1225cvv123":                                 "card[card]exp1225cvv123",
		"%B4111111111111111^DOE/JANE^2512":                                  "%B[card]^DOE/JANE^2512",
		"4111111111111111D25121010000000000000":                             "[card]D25121010000000000000",
		"1.4111 1111 1111 1111":                                             "1.[card]",
		"invoice.2024.4111111111111111.pdf":                                 "invoice.2024.[card].pdf",
		"20240115DE89370400440532013000EUR000000012500MUELLER0001REF123456": "20240115[iban]EUR000000012500MUELLER0001REF123456",
		"20240115GB29NWBK60161331926819GBP000000012500SMITH000001REF123456": "20240115[iban]GBP000000012500SMITH000001REF123456",
		"No.4111111111111111":                                               "No.[card]",
		"7,4111111111111111.0":                                              "7,[card].0",
		"4111\u202f1111\u202f1111\u202f1111\u00a0!":                         "[card]\u00a0!",
		"カード4111111111111111です":                                             "カード[card]です",
		"SSN123-45-6789":                                                    "SSN[national-id]",
		"123\u00a045\u00a06789":                                             "[national-id]",
		"AB\u00a012\u00a034\u00a056\u00a0C":                                 "[national-id]",
		"DNI12345678Z":                                                      "DNI[national-id]",
		"ab123456c":                                                         "[national-id]",
		"+33\u00a01\u00a023\u00a045\u00a067\u00a089":                        "[phone]",
		"415-555-2671x12":                                                   "[phone]x12",
		"?q=iban%3ADE89370400440532013000&b=1":                              "?q=iban%3A[iban]&b=1",
		"+1.4155552671":                                                     "[phone]",
		"ada@corp.example:password":                                         "[email]:password",
		"ada@corp.example:pass/word":                                        "[email]:pass/word",
		"git@corp.example:password":                                         "[email]:password",
		"digit@corp.example/":                                               "[email]/",
		"ada@163.com, ada@v1.example.2":                                     "[email], [email].2",
		"/users?q=ada%2Bx%40corp.example&page=2":                            "/users?q=[email]&page=2",
		"550e8400-e29b-41d4-a716-446655440000 123-45-6789":                  "550e8400-e29b-41d4-a716-446655440000 [national-id]",
	} {
		if got := mask(text); got != want {
			t.Errorf("masking %q = %q, want %q", text, got, want)
		}
	}
}

func TestValuesThatOnlyResembleSensitiveDataAreNotMasked(t *testing.T) {
	mask := masker(t)
	for _, text := range []string{
		"react@18.2.0", "react@19.0.0-rc.next", "actions/checkout@v4.1.1", "lodash@4.x", "react%4018.2.0", "root@10.0.0.1", "icon@2x.png",
		"git@github.com:org/repo", "git@gist.github.com:0a1b.git", "ssh://git@github.com/org/repo", `cloning\ngit@github.com:org\/repo`,
		"0.4111111111111111", "2026-12-17T10:00:00.12345678Z", "0x00ab123456c0", "F00DAB123456C0FFEE00112233445566",
		"Zm9vYmFyYmF6cXV4MTIz7AB123456C7cXV1eHF1dXV4MTIzNDU2", "41111111-1111-1111-8abc-0123456789ab",
		// A phone's IMEI passes the check digit test for payment cards, but this one is too short for a Visa card.
		"490154203237518",
		// This looks like a German IBAN and has valid check digits, but is one digit too short.
		"DE5137040044053201300",
		// This looks like an IBAN and has valid check digits, but XX is not a country code.
		"XX46370400440532013000",
	} {
		if got := mask(text); got != text {
			t.Errorf("masking %q = %q, want it unchanged", text, got)
		}
	}
}

// withCheckDigit appends the Luhn check digit to a card number. It deliberately computes the digit differently from the code under test.
func withCheckDigit(digits string) string {
	sum := 0
	for i, c := range digits {
		if (len(digits)-i)%2 == 1 {
			c = rune("0246813579"[c-'0'])
		}
		sum += int(c - '0')
	}
	return digits + strconv.Itoa((10-sum%10)%10)
}

func TestPaymentCardsOfEveryNetworkAreDetected(t *testing.T) {
	mask := masker(t)
	for prefix, lengths := range map[string][]int{
		"4": {13, 16, 19}, "51": {16}, "55": {16}, "2221": {16}, "2720": {16}, "34": {15}, "37": {15}, "300": {14, 16}, "36": {14, 19},
		"39": {14}, "3528": {16, 19}, "3337": {16}, "2131": {15}, "6011": {16, 19}, "62": {16, 17, 18, 19}, "2200": {16, 19}, "5018": {13, 19},
		"6759": {13, 18},
	} {
		for _, length := range lengths {
			if number := withCheckDigit((prefix + "738291046573829104")[:length-1]); mask(number) != "[card]" {
				t.Errorf("masking %s = %q, want [card]", number, mask(number))
			}
		}
	}
}

// lookalikes returns generators of harmless values, such as commit ids and UUIDs, that redaction could mistake for sensitive data.
func lookalikes(random *rand.Rand) map[string]func() string {
	bytes := func(n int) (b []byte) {
		for range n {
			b = append(b, byte(random.Uint32()))
		}
		return b
	}
	return map[string]func() string{
		"commit id": func() string { return fmt.Sprintf("%x", bytes(20)) },
		"SHA-256":   func() string { return fmt.Sprintf("sha256:%x", bytes(32)) },
		"UUID":      func() string { return fmt.Sprintf("%x-%x-%x-%x-%x", bytes(4), bytes(2), bytes(2), bytes(2), bytes(6)) },
		"fraction":  func() string { return fmt.Sprint(random.Float64() * []float64{1, -100, 1e-9}[random.IntN(3)]) },
		"timestamp": func() string { return time.Unix(0, random.Int64N(2e18)).UTC().Format(time.RFC3339Nano) },
	}
}

func TestBuiltInDetectorsDoNotMaskOrdinaryIdentifiersOrNumbers(t *testing.T) {
	mask := masker(t)
	for kind := range lookalikes(nil) {
		generate := lookalikes(rand.New(rand.NewPCG(1, 2)))[kind]
		var damaged []string
		for range 10_000 {
			if value := generate(); mask(value) != value {
				damaged = append(damaged, value)
			}
		}
		if len(damaged) > 0 {
			t.Errorf("%d of 10,000 values of the kind %s are damaged: %.200s", len(damaged), kind, strings.Join(damaged, " "))
		}
	}
}
