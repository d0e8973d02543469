package redaction

import (
	"strings"

	"github.com/sallyport-gateway/sallyport/internal/textscan"
)

// isInternationalPhone reports whether s, which begins with a plus sign, is one phone number, and does not go on with another number.
func isInternationalPhone(s string) bool {
	const fewest, most = 7, 15
	complete := completePhoneDigits(s[len("+"):])
	digits := 0
	for i := range len(s) {
		if textscan.IsDigit(s[i]) {
			digits++
		} else if digits >= complete {
			return false
		}
	}
	return fewest <= digits && digits <= most
}

// completePhoneDigits returns the number of digits after which a separator ends a number. That is known only if the number is written in
// one piece, or if its country's numbers have a fixed length.
func completePhoneDigits(number string) int {
	const shortestUngrouped, longest = 10, 15
	firstGroup := number[:textscan.SkipDigits(number, 0)]
	if len(firstGroup) >= shortestUngrouped {
		return len(firstGroup)
	}
	if strings.HasPrefix(firstGroup, "1") || strings.HasPrefix(firstGroup, "7") {
		return 11
	}
	switch firstGroup[:min(len(firstGroup), 2)] {
	case "31", "33", "34", "41", "48", "61":
		return 11
	case "44", "91":
		return 12
	case "86":
		return 13
	}
	return longest
}
