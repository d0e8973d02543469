package manifest

import (
	"errors"
	"math/big"
	"regexp"
	"strconv"
	"strings"
)

// Bound is the lower or upper limit of a numeric argument. It keeps the decimal places that were written, because only a bound with a
// decimal point admits fractions. The zero Bound is absent.
type Bound struct {
	text  string // a JSON number without an exponent
	empty bool   // the field is present without a value, as in `max:`
}

// A bound with a decimal point must fit Cedar's decimal type.
const (
	maxDecimalPlaces = 4
	maxDecimalDigits = 14 // before the decimal point
)

var (
	decimalNumber = regexp.MustCompile(`^[+-]?[0-9]*(?:\.([0-9]*))?([eE][+-]?[0-9]{1,2})?$`)
	// leadingZero matches integers that some YAML parsers read as octal.
	leadingZero = regexp.MustCompile(`^0[0-9]+$`)

	errNotNumber     = errors.New("must be a number, such as 100 or 99.50")
	errDecimalPlaces = errors.New("has more than 4 decimal places: round it")
)

// UnmarshalText parses a number as it was written in a document.
func (b *Bound) UnmarshalText(written []byte) error {
	const maxLength = 64
	text := strings.ReplaceAll(string(written), "_", "")
	if len(text) > maxLength || leadingZero.MatchString(text) {
		return errNotNumber
	}
	if n, err := strconv.ParseInt(text, 0, 64); err == nil {
		*b = Bound{text: strconv.FormatInt(n, 10)}
		return nil
	}
	parts := decimalNumber.FindStringSubmatch(text)
	if parts == nil {
		return errNotNumber
	}
	value, ok := new(big.Rat).SetString(text)
	if !ok {
		return errNotNumber
	}
	places, _ := value.FloatPrec()
	if places > maxDecimalPlaces {
		return errDecimalPlaces
	}
	if fraction, exponent := parts[1], parts[2]; exponent == "" {
		places = min(len(fraction), maxDecimalPlaces)
	}
	if places == 0 && !value.Num().IsInt64() {
		return errors.New("is too large: it must fit in 64 bits")
	}
	*b = Bound{text: value.FloatString(places)}
	return nil
}

// UnmarshalJSON accepts a number, a number in a string, or null.
func (b *Bound) UnmarshalJSON(data []byte) error {
	if string(data) == "null" {
		*b = Bound{empty: true}
		return nil
	}
	return b.UnmarshalText([]byte(strings.Trim(string(data), `"`)))
}

// MarshalJSON writes the number with its decimal places, or null.
func (b Bound) MarshalJSON() ([]byte, error) {
	if b.text == "" {
		return []byte("null"), nil
	}
	return []byte(b.text), nil
}

// String returns the number with its decimal places, or "" if there is none.
func (b Bound) String() string { return b.text }

// IsEmpty reports whether the field is present without a value.
func (b Bound) IsEmpty() bool { return b.empty }

// Exceeds reports whether both bounds have a value, and that of b is the greater one.
func (b Bound) Exceeds(other Bound) bool {
	x, isSet := new(big.Rat).SetString(b.text)
	y, isOtherSet := new(big.Rat).SetString(other.text)
	return isSet && isOtherSet && x.Cmp(y) > 0
}

func (b Bound) isDecimal() bool { return strings.Contains(b.text, ".") }

func (b Bound) fitsDecimal() bool {
	whole, _, _ := strings.Cut(strings.TrimPrefix(b.text, "-"), ".")
	return len(whole) <= maxDecimalDigits
}

// record returns the stored form of the bound. At most one result is set.
func (b Bound) record() (whole *int64, decimal string) {
	if n, err := strconv.ParseInt(b.text, 10, 64); err == nil {
		return &n, ""
	}
	return nil, b.text
}

func boundOf(whole *int64, decimal string, empty bool) Bound {
	if whole != nil {
		return Bound{text: strconv.FormatInt(*whole, 10)}
	}
	return Bound{text: decimal, empty: empty}
}
