package spreadsheet

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"unicode"

	"github.com/sallyport-gateway/sallyport/internal/textfile"
)

const (
	// maxCellBytes leaves room for cutMark below Excel's limit of 32,767 characters in a cell.
	maxCellBytes = 32_000
	cutMark      = " [cut: too long for a cell]"

	formulaSigns = "=+-@＝＋－＠"
	// cellBreaks can begin a new cell, whatever the quotes say. In much of Europe, Excel splits a file at semicolons instead of commas.
	cellBreaks = ";\t\n"
)

var (
	// alteredNumber matches the text that would lose digits if it were read as a number.
	alteredNumber = regexp.MustCompile(`^(0\d+|\d{16,}|\d+[eE]\d+)$`)
	// errorCode matches a JSON-RPC error code, which begins like a formula but is none.
	errorCode = regexp.MustCompile(`^-[1-9]\d{0,9}$`)
)

// asText returns a cell that no spreadsheet program runs as a formula (CWE-1236), and that cannot control a terminal.
func asText(cell string) string {
	switch {
	case cell == "" || errorCode.MatchString(cell):
		return cell
	case alteredNumber.MatchString(cell):
		cell = "'" + cell
	}
	var out strings.Builder
	isAtStart := true
	for _, c := range strings.ReplaceAll(cell, "\r\n", "\n") {
		if out.Len() >= maxCellBytes {
			return out.String() + cutMark
		}
		if isAtStart && strings.ContainsRune(formulaSigns, c) {
			out.WriteByte('\'')
		}
		if isWritable(c) {
			out.WriteRune(c)
		} else {
			fmt.Fprintf(&out, "[%U]", c)
		}
		mayBeTrimmed := unicode.IsSpace(c) || c == '"'
		isAtStart = strings.ContainsRune(cellBreaks, c) || (isAtStart && mayBeTrimmed)
	}
	return out.String()
}

// isWritable admits more than textfile.Visible does, because Japanese names have wide spaces, and Persian ones have joiners.
func isWritable(c rune) bool {
	return unicode.IsGraphic(c) || c == '\n' || c == '\t' || unicode.Is(unicode.Join_Control, c)
}

// List joins names with commas. It quotes a name that could pass for several, or that has invisible characters.
func List(names []string) string {
	var list []string
	for _, name := range names {
		if strings.ContainsAny(name, ",\"\r\n") || hasInvisible(name) {
			name = strconv.Quote(name)
		}
		list = append(list, name)
	}
	return strings.Join(list, ", ")
}

// hasInvisible is quick for plain ASCII, because an export can list millions of tools.
func hasInvisible(name string) bool {
	return strings.ContainsFunc(name, func(c rune) bool { return c < ' ' || c > '~' }) && textfile.Visible(name) != name
}
