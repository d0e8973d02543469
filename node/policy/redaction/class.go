package redaction

import (
	"maps"
	"math/big"
	"slices"
	"strconv"
	"strings"

	"github.com/sallyport-gateway/sallyport/internal/textscan"
)

const classEmail = "email"

// Classes returns the sorted names of the built-in data classes.
func Classes() []string { return slices.Sorted(maps.Keys(classes())) }

// classes returns the search function of each built-in class. docs/reference/redaction.md lists the formats that they match. Every match
// must contain a digit or an @, except for secrets: see mayDetect. No match, and no context that decides on one, may reach from one token
// of a JSON document into another: see isCleanAsText.
func classes() map[string]search {
	return map[string]search{
		ClassSecret: searchSecrets(),
		classEmail:  findEmails,
		"phone": searchForms(len("+"),
			newForm(`\+[1-9](?:[ ().-]{0,2}[0-9]){6,14}`, 8, isInternationalPhone),
			newForm(`(?:\([2-9][0-9]{2}\) ?|[2-9][0-9]{2}[ .-])[2-9][0-9]{2}[ .-][0-9]{4}`, 12, hasLength(10)),
		),
		"card": searchForms(0, newForm(`[2-6][0-9]{3,18}(?:[ -][0-9]{2,6}){0,4}`, 13, isOneCard)),
		"iban": searchForms(len("GB"), newForm(`[A-Za-z]{2}[0-9]{2}(?: ?[A-Za-z0-9]){11,30}`, 15, isIBAN)),
		"national-id": searchForms(len("RSSMRA"),
			newForm(`[0-8][0-9]{2}[ -][0-9]{2}[ -][0-9]{4}`, 11, isSSN),
			newForm(`(?i)[A-CEGHJ-PR-TW-Z][A-CEGHJ-NPR-TW-Z] ?[0-9]{2} ?[0-9]{2} ?[0-9]{2} ?[A-D]`, 9, hasLength(9)),
			newForm(`(?i)[XYZ0-9][0-9]{7}-?[A-Z]`, 9, isDNI),
			newForm(`[12] ?[0-9]{2} ?[0-9]{2} ?(?:[0-9]{2}|2[AB]) ?[0-9]{3} ?[0-9]{3} ?[0-9]{2}`, 15, isNIR),
			newForm(`(?i)[A-Z]{6}[0-9]{2}[A-EHLMPRST][0-9]{2}[A-Z][0-9]{3}[A-Z]`, 16, hasLength(16)),
			newForm(`756\.?[0-9]{4}\.?[0-9]{4}\.?[0-9]{2}`, 13, isAHV),
		),
	}
}

// stripSeparators removes separators from s and converts it to upper case.
func stripSeparators(s string) string {
	return strings.ToUpper(strings.Map(func(c rune) rune {
		if kindOf(c) == other {
			return -1
		}
		return c
	}, s))
}

func hasLength(n int) func(string) bool {
	return func(s string) bool { return len(stripSeparators(s)) == n }
}

// hasIssuer reports whether a card network issues numbers of this length that begin like number, which has 13 to 19 digits. The ranges
// include those of Braintree's library credit-card-type 10.3 that begin with 2 to 6.
func hasIssuer(number string) bool {
	between := func(first, last string) bool { return first <= number[:len(first)] && number[:len(last)] <= last }
	switch length := len(number); {
	case between("50", "50"), between("56", "69"), between("493698", "493698"): // Maestro, which covers Discover, UnionPay and others
		return true
	case between("4", "4"): // Visa
		return length == 13 || length == 16 || length >= 18
	case between("51", "55"), between("2221", "2720"): // Mastercard
		return length == 16
	case between("34", "34"), between("37", "37"): // American Express
		return length == 15
	case between("30", "30"), between("36", "39"): // Diners Club
		return length >= 14
	case between("2131", "2131"): // JCB's old range
		return length >= 15
	case between("31", "31"), between("33", "35"), between("2200", "2205"): // JCB, RuPay and China T-Union; Mir and Borica
		return length >= 16
	}
	return false
}

// isOneCard reports whether s is a card number that does not go on with another number. One in ten numbers after a card, such as its expiry
// month, passes the check as the end of a longer card.
func isOneCard(s string) bool {
	const shortest = 13
	digits := 0
	for i := range len(s) {
		if textscan.IsDigit(s[i]) {
			digits++
		} else if digits >= shortest && isCard(s[:i]) {
			return false
		}
	}
	return digits >= shortest && isCard(s)
}

// isCard validates a payment card number by its issuer, its length and its Luhn check digit (ISO/IEC 7812-1 annex B).
func isCard(s string) bool {
	number := stripSeparators(s)
	sum := 0
	for i := range len(number) {
		d := int(number[len(number)-1-i] - '0')
		if i%2 == 1 {
			d = d*2/10 + d*2%10
		}
		sum += d
	}
	return 13 <= len(number) && len(number) <= 19 && sum%10 == 0 && hasIssuer(number)
}

// ibanCountries returns the countries whose IBANs have the given length, according to release 101 of SWIFT's IBAN registry.
func ibanCountries(length int) string {
	return [maxIBAN + 1]string{
		15: "NO", 16: "BE", 18: "DK FI FK FO GL NL SD", 19: "MK SI", 20: "AT BA EE KZ LT LU MN XK", 21: "CH HR LI LV",
		22: "BG BH CR DE GB GE IE ME RS VA", 23: "AE GI IL IQ OM SO TL", 24: "AD CZ ES MD PK RO SA SE SK TN VG", 25: "LY PT ST", 26: "IS TR",
		27: "BI DJ FR GR IT MC MR SM", 28: "AL AZ BY CY DO GT HN HU LB NI PL SV", 29: "BR EG PS QA UA", 30: "JO KW MU YE", 31: "MT SC",
		32: "LC", 33: "RU",
	}[length]
}

const (
	maxIBAN = 34
	// unregisteredCountries use IBANs outside the registry, or are territories that it lists under another code. Any length counts for them.
	unregisteredCountries = "AO BF BJ CF CG CI CM CV DZ GA GQ GW IR KM MA MG ML MZ NE SN TD TG " +
		"AX BL GF GG GP IM JE MF MQ NC PF PM RE TF WF YT"
)

// isIBAN validates an IBAN by its country, its length and its check digits (ISO 13616).
func isIBAN(s string) bool {
	s = stripSeparators(s)
	if len(s) < 15 || len(s) > maxIBAN ||
		(!strings.Contains(ibanCountries(len(s)), s[:2]) && !strings.Contains(unregisteredCountries, s[:2])) {
		return false
	}
	var number strings.Builder
	for _, c := range s[4:] + s[:4] {
		if kindOf(c) == digit {
			number.WriteRune(c)
		} else {
			number.WriteString(strconv.Itoa(int(c-'A') + 10))
		}
	}
	return modulo(number.String(), 97) == 1
}

func modulo(number string, by int64) int64 {
	n, ok := new(big.Int).SetString(number, 10)
	if !ok {
		return -1
	}
	return n.Mod(n, big.NewInt(by)).Int64()
}

// isSSN reports whether s is a US social security number in a range that can be issued.
func isSSN(s string) bool {
	s = stripSeparators(s)
	if len(s) != 9 {
		return false
	}
	area, group, serial := s[:3], s[3:5], s[5:]
	return area != "000" && area != "666" && group != "00" && serial != "0000"
}

// isDNI validates a Spanish DNI or NIE by its check letter.
func isDNI(s string) bool {
	const letters = "TRWAGMYFPDXBNJZSQVHLCKE"
	if s = stripSeparators(s); len(s) != 9 {
		return false
	}
	number := modulo(strings.NewReplacer("X", "0", "Y", "1", "Z", "2").Replace(s[:8]), int64(len(letters)))
	return number >= 0 && s[8] == letters[number]
}

// isNIR validates a French social security number by its two check digits.
func isNIR(s string) bool {
	if s = stripSeparators(s); len(s) != 15 {
		return false
	}
	number := modulo(strings.NewReplacer("2A", "19", "2B", "18").Replace(s[:13]), 97)
	return number >= 0 && 97-number == modulo(s[13:], 100)
}

// isAHV validates a Swiss social security number by its EAN-13 check digit.
func isAHV(s string) bool {
	number := stripSeparators(s)
	sum := 0
	for i := range len(number) {
		sum += int(number[i]-'0') * (1 + 2*(i%2))
	}
	return len(number) == 13 && sum%10 == 0
}
