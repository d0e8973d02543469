package cli

import (
	"io"
	"os"
	"regexp"
	"strings"
	"unicode"

	"golang.org/x/term"
	"golang.org/x/text/width"
)

// screen describes the terminal that a command writes to. It is zero for files and pipes, whose cells are never shortened.
type screen struct {
	width  int // in columns; 0 if unknown
	colour bool
}

func screenOf(out io.Writer) screen {
	if !isTerminal(out) {
		return screen{}
	}
	file := out.(*os.File)
	wide, _, err := term.GetSize(int(file.Fd()))
	if err != nil {
		wide = 0
	}
	plain := os.Getenv("NO_COLOR") != "" || os.Getenv("TERM") == "dumb"
	return screen{width: wide, colour: !plain && supportsColour(file)}
}

const (
	gap              = "  "
	ellipsis         = "…"
	minReadableWidth = len("2026-12") + 1 // the narrowest width at which a shortened cell is still useful
)

// column holds the layout of one table column.
type column struct {
	heading  string // empty if the table has none
	width    int
	minWidth int // the width of the widest cell that must not be shortened
}

// lines lays out the rows of one table, which have the same number of cells.
func (s screen) lines(rows [][]string) []string {
	list := columnsOf(rows)
	if s.width > 0 {
		squeeze(list, s.width)
	}
	lines := make([]string, len(rows))
	for i, cells := range rows {
		var line strings.Builder
		for j, cell := range cells {
			shown := shorten(cell, list[j].width)
			padding := strings.Repeat(" ", list[j].width-displayWidth(shown)) + gap
			if s.colour {
				shown = paint(shown, stateColour(list[j].heading, cell))
			}
			line.WriteString(shown)
			if j < len(cells)-1 {
				line.WriteString(padding)
			}
		}
		lines[i] = line.String()
	}
	return lines
}

func columnsOf(rows [][]string) []column {
	list := make([]column, len(rows[0]))
	headed := areHeadings(rows[0])
	pairs := !headed && len(list) == 2 // two columns without headings list the fields of one object, which are never shortened
	for i, cells := range rows {
		for j, cell := range cells {
			if i == 0 && headed {
				list[j].heading = cell
			}
			wide := displayWidth(cell)
			list[j].width = max(list[j].width, wide)
			keepsFullWidth := j == 0 || pairs || isName(list[j].heading) || isState(list[j].heading)
			if keepsFullWidth || generatedID.MatchString(cell) {
				list[j].minWidth = max(list[j].minWidth, wide)
			}
		}
	}
	return list
}

// areHeadings reports whether a row is a header row, which is written in capitals.
func areHeadings(cells []string) bool {
	text := strings.Join(cells, "")
	return strings.ToUpper(text) == text && strings.ContainsFunc(text, unicode.IsLetter)
}

// isName reports whether a column holds names that users copy into other commands, and so must not be shortened.
func isName(heading string) bool {
	switch heading {
	case "AGENT", "CLIENT", "KEY", "NODE", "USER":
		return true
	}
	return false
}

// generatedID matches the generated ids of nodes, tokens and similar records.
var generatedID = regexp.MustCompile(`^[a-z]+-[a-z2-7]{8,}$`)

// squeeze narrows the widest columns until the table fits in limit. A column that becomes too narrow to read drops to its minimum.
func squeeze(list []column, limit int) {
	excess := len(gap)*(len(list)-1) - limit
	for _, c := range list {
		excess += c.width
	}
	for excess > 0 {
		var widest *column
		for j := range list {
			if c := &list[j]; c.width > max(c.minWidth, 1) && (widest == nil || c.width >= widest.width) {
				widest = c
			}
		}
		if widest == nil {
			return
		}
		next := widest.width - 1
		if next < minReadableWidth {
			next = 1
		}
		next = max(next, widest.minWidth)
		excess -= widest.width - next
		widest.width = next
	}
}

// shorten truncates text to limit terminal columns, ending it with an ellipsis.
func shorten(text string, limit int) string {
	if displayWidth(text) <= limit {
		return text
	}
	left := limit - displayWidth(ellipsis)
	for i, r := range text {
		if left -= runeWidth(r); left < 0 {
			return text[:i] + ellipsis
		}
	}
	return text
}

// displayWidth returns the number of terminal columns that text occupies.
func displayWidth(text string) int {
	sum := 0
	for _, r := range text {
		sum += runeWidth(r)
	}
	return sum
}

func runeWidth(r rune) int {
	if unicode.In(r, unicode.Mn, unicode.Me) { // a combining mark has no width
		return 0
	}
	switch width.LookupRune(r).Kind() {
	case width.EastAsianWide, width.EastAsianFullwidth:
		return 2
	}
	return 1
}
