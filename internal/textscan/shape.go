// Package textscan finds runs and classes of bytes in text, fast enough to read every byte of a large message.
package textscan

import "strings"

func IsCapital(c byte) bool { return 'A' <= c && c <= 'Z' }

func HasDigit(s string) bool { return NextDigit(s, 0) < len(s) }

func HasBothCases(s string) bool { return s != strings.ToUpper(s) && s != strings.ToLower(s) }

// ChangesCaseOften reports whether text changes between capitals and other characters far more often than words do.
func ChangesCaseOften(text string) bool {
	changes := 0
	for i := 1; i < len(text); i++ {
		if IsCapital(text[i]) != IsCapital(text[i-1]) {
			changes++
		}
	}
	return changes > len(text)/3 && HasBothCases(text)
}

// ColourCodeTailLength returns the length of the 32m with which word starts, if before may belong to a terminal's code such as ESC[1;32m.
func ColourCodeTailLength(before byte, word string) int {
	if before != '[' && before != ';' {
		return 0
	}
	if end := SkipDigits(word, 0); end > 0 && strings.HasPrefix(word[end:], "m") {
		return end + 1
	}
	return 0
}
