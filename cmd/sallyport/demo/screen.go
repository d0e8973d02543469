package demo

import (
	"context"
	"fmt"
	"io"
	"os"
	"strings"
	"unicode"

	"golang.org/x/term"

	"github.com/sallyport-gateway/sallyport/crypto"
)

const (
	screenWidth = 80
	labelWidth  = 8  // the width of the label column
	indent      = 3  // the indentation of a step's lines
	maxLines    = 14 // output with more lines is truncated
)

// screen prints the tour: numbered steps, each with what was sent, what came
// back and what was checked, never wider than 80 columns.
type screen struct {
	out    *output
	colour bool
	brief  bool // a step that passes takes one line
	hidden []crypto.Secret

	steps  int
	checks int
	failed []string // the failed claims, each with its step number
}

func newScreen(out io.Writer, getenv func(string) string) *screen {
	return &screen{out: &output{Writer: out}, colour: isTerminal(out) && wantsColour(getenv)}
}

// output records the first write error, so that callers need not check each line.
type output struct {
	io.Writer
	err error
}

func (o *output) Write(p []byte) (int, error) {
	if o.err != nil {
		return 0, o.err
	}
	n, err := o.Writer.Write(p)
	o.err = err
	return n, err
}

// writeError returns the first error in writing to the screen.
func (s *screen) writeError() error {
	if s.out.err != nil {
		return fmt.Errorf("show the tour: %w", s.out.err)
	}
	return nil
}

func isTerminal(out io.Writer) bool {
	file, ok := out.(*os.File)
	return ok && term.IsTerminal(int(file.Fd()))
}

// wantsColour honours NO_COLOR (https://no-color.org) and TERM=dumb.
func wantsColour(getenv func(string) string) bool {
	return getenv("NO_COLOR") == "" && getenv("TERM") != "dumb"
}

// hide masks a token in all later output, except for its first and last four characters.
func (s *screen) hide(token crypto.Secret) { s.hidden = append(s.hidden, token) }

// heading prints a section title.
func (s *screen) heading(title string) {
	fmt.Fprintf(s.out, "\n%s\n\n", s.paint(bold, s.clean(title)))
}

// step starts the next numbered step.
func (s *screen) step(title string) {
	s.steps++
	fmt.Fprintf(s.out, "\n%s\n", s.paint(bold, fmt.Sprintf("%-*d%s", indent, s.steps, s.clean(title))))
}

// runStep shows one step. An error from walk is a failed check, unless the tour was interrupted.
func (s *screen) runStep(ctx context.Context, title string, walk func(context.Context) error) {
	run := func() {
		if err := walk(ctx); err != nil && ctx.Err() == nil {
			s.check(false, err.Error())
		}
	}
	if !s.brief {
		s.step(title)
		run()
		return
	}
	s.steps++
	fmt.Fprintf(s.out, "%-*d%-*s", indent, s.steps, screenWidth-indent-labelWidth, s.clean(title))
	var details strings.Builder
	visible, failedBefore := s.out, len(s.failed)
	s.out = &output{Writer: &details}
	run()
	s.out = visible
	switch {
	case ctx.Err() != nil:
		s.gap()
	case len(s.failed) > failedBefore:
		fmt.Fprintf(s.out, "%s\n%s\n", s.paint(red, "FAILED"), &details)
	default:
		fmt.Fprintln(s.out, s.paint(green, "ok"))
	}
}

// block prints lines under one label, each wrapped.
func (s *screen) block(label string, lines ...string) { s.labelled(label, dim, lines) }

// check prints a claim as ok or FAILED, and records a failure for the summary.
func (s *screen) check(holds bool, claim string) {
	s.checks++
	if holds {
		s.labelled("ok", green, []string{claim})
		return
	}
	s.labelled("FAILED", red, []string{claim})
	s.failed = append(s.failed, fmt.Sprintf("step %d: %s", s.steps, claim))
}

// paragraph prints text wrapped to the screen width.
func (s *screen) paragraph(text string) {
	for _, line := range wrap(s.clean(text), screenWidth) {
		fmt.Fprintln(s.out, line)
	}
}

// verbatim prints text without wrapping, so that it can be copied.
func (s *screen) verbatim(text string) {
	for line := range strings.Lines(s.clean(text)) {
		fmt.Fprintln(s.out, strings.TrimRight("  "+line, " \n"))
	}
}

// gap prints an empty line.
func (s *screen) gap() { fmt.Fprintln(s.out) }

// summary prints the result of the tour, and reports whether all checks passed.
func (s *screen) summary() bool {
	fmt.Fprintln(s.out)
	if len(s.failed) == 0 {
		fmt.Fprintln(s.out, s.paint(green, fmt.Sprintf("All %d checks in %d steps passed.", s.checks, s.steps)))
		return true
	}
	fmt.Fprintln(s.out, s.paint(red, fmt.Sprintf("%d of %d checks FAILED:", len(s.failed), s.checks)))
	for _, claim := range s.failed {
		s.labelled("", "", []string{claim})
	}
	return false
}

func (s *screen) labelled(label string, style style, lines []string) {
	var wrapped []string
	for _, line := range lines {
		wrapped = append(wrapped, wrap(s.clean(line), screenWidth-indent-labelWidth)...)
	}
	if more := len(wrapped) - maxLines; more > 0 {
		wrapped = append(wrapped[:maxLines], fmt.Sprintf("… and %d more lines", more))
	}
	for _, line := range wrapped {
		padded := fmt.Sprintf("%-*s", labelWidth, label)
		fmt.Fprintf(s.out, "%*s%s%s\n", indent, "", s.paint(style, padded), line)
		label = ""
	}
}

// clean masks tokens, and replaces control characters so that an upstream cannot inject terminal escapes.
func (s *screen) clean(text string) string {
	for _, token := range s.hidden {
		text = strings.ReplaceAll(text, token.ExposeString(), mask(token))
	}
	return strings.Map(func(r rune) rune {
		if r != '\n' && !unicode.IsPrint(r) {
			return '?'
		}
		return r
	}, text)
}

// mask shortens a token to just enough characters to distinguish it from others.
func mask(token crypto.Secret) string {
	text := token.ExposeString()
	if len(text) < 24 {
		return "[secret]"
	}
	return text[:4] + "…" + text[len(text)-4:]
}

// style is an ANSI escape sequence.
type style string

const (
	bold  style = "\x1b[1m"
	dim   style = "\x1b[2m"
	green style = "\x1b[32m"
	red   style = "\x1b[1;31m"
	plain style = "\x1b[0m"
)

func (s *screen) paint(style style, text string) string {
	if !s.colour || style == "" || strings.TrimSpace(text) == "" {
		return text
	}
	return string(style) + text + string(plain)
}

// wrap breaks text into lines of at most width characters. It breaks between JSON members or words if it can.
func wrap(text string, width int) []string {
	var lines []string
	for paragraph := range strings.SplitSeq(text, "\n") {
		rest := []rune(strings.TrimRight(paragraph, " "))
		inJSON := strings.Contains(paragraph, `{"`)
		for len(rest) > width {
			end := breakAt(rest, width, inJSON)
			lines = append(lines, strings.TrimRight(string(rest[:end]), " "))
			rest = rest[end:]
		}
		lines = append(lines, string(rest))
	}
	return lines
}

// breakAt returns the length of text's first line. It ignores break points that would leave the line less than half full.
func breakAt(text []rune, width int, inJSON bool) int {
	for i := width; inJSON && i > width/2; i-- {
		if text[i-1] == ',' && (text[i] == '"' || text[i] == '{') {
			return i
		}
	}
	for i := width + 1; i > width/2; i-- {
		if text[i-1] == ' ' {
			return i
		}
	}
	return width
}
