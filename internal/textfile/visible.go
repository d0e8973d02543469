package textfile

import (
	"fmt"
	"strings"
	"unicode"
)

// Visible replaces the characters that a reader cannot see, or that reorder text, with their code points, as in [U+202E]. It keeps spaces,
// tabs and line breaks of ASCII. A language model or a server reads such characters, so they could hide a part of the text from a user.
func Visible(text string) string {
	const brailleBlank = '\u2800' // a symbol, but drawn as a space
	var out strings.Builder
	for _, c := range text {
		blank := c == brailleBlank || unicode.In(c, unicode.Variation_Selector, unicode.Other_Default_Ignorable_Code_Point)
		isTabOrLineBreak := c == '\t' || c == '\n' || c == '\r'
		if (blank || !unicode.IsPrint(c)) && !isTabOrLineBreak {
			fmt.Fprintf(&out, "[%U]", c)
		} else {
			out.WriteRune(c)
		}
	}
	return out.String()
}
