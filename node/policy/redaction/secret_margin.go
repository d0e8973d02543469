package redaction

import (
	"regexp"
	"strings"

	"github.com/sallyport-gateway/sallyport/internal/textscan"
)

// Tools seldom return a file's lines as they are. A line's margin is what precedes its content: the file's name from grep, a line number,
// the mark of a diff, a list or a comment, and the indentation.

// longestMargin keeps the search linear in a long line.
const longestMargin = 256

var grepFileName = regexp.MustCompile(`^[\w@-]*[./][\w@./-]*[A-Za-z]$`)

// marginBefore returns the line up to the offset at, if that is only a margin.
func marginBefore(text string, at int) (margin string, ok bool) {
	before := text[max(0, at-longestMargin):at]
	margin = before[strings.LastIndexByte(before, '\n')+1:]
	if len(margin) == longestMargin {
		return "", false
	}
	marks := textscan.MarginChars.SkipBack(margin, len(margin))
	return margin, marks == 0 || (strings.IndexAny(margin[marks:], ":-") == 0 && grepFileName.MatchString(margin[:marks]))
}

// isIndented reports whether a margin ends in indentation. One space, or a tab after a line number, only sets off the margin.
func isIndented(margin string) bool {
	marks := strings.TrimRight(margin, " \t")
	gap := margin[len(marks):]
	if gap == "\t" {
		return marks == "" || !textscan.IsDigit(marks[len(marks)-1])
	}
	return len(gap) > 1
}
