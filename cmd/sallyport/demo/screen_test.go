package demo

import (
	"bytes"
	"context"
	"errors"
	"os"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/sallyport-gateway/sallyport/crypto"
)

const longToken = "spt_0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmn"

// rows is a long tool result for the tests of line wrapping.
const rows = `{"rows":[{"id":"L-19999","date":"2026-10-30","cents":-48250},{"id":"L-19998","date":"2026-10-29","cents":-129925}]}`

func TestDemoOutputFitsIn80Columns(t *testing.T) {
	tests := map[string]struct {
		print func(*screen)
		want  string
	}{
		"step": {
			func(s *screen) { s.step("FinanceAgent reads the ledger"); s.step("And again") },
			`
1  FinanceAgent reads the ledger

2  And again
`,
		},
		"short block": {
			func(s *screen) { s.block("sent", "POST /mcp/accounting", "tools/call query_ledger {}") },
			`   sent    POST /mcp/accounting
           tools/call query_ledger {}
`,
		},
		"words break between words": {
			func(s *screen) {
				s.block("back", "the quick brown fox jumps over the lazy dog while the tide is coming in and the ropes are wet")
			},
			`   back    the quick brown fox jumps over the lazy dog while the tide is coming
           in and the ropes are wet
`,
		},
		"JSON breaks between members": {
			func(s *screen) { s.block("back", rows) },
			`   back    {"rows":[{"id":"L-19999","date":"2026-10-30","cents":-48250},
           {"id":"L-19998","date":"2026-10-29","cents":-129925}]}
`,
		},
		"what has neither breaks anywhere": {
			func(s *screen) { s.block("back", strings.Repeat("x", 75)) },
			"   back    " + strings.Repeat("x", 69) + "\n           xxxxxx\n",
		},
		"characters count, not bytes": {
			func(s *screen) { s.block("back", strings.Repeat("é", 69)) },
			"   back    " + strings.Repeat("é", 69) + "\n",
		},
		"long blocks are cut": {
			func(s *screen) { s.block("back", strings.Repeat("a line\n", 15)+"a line") },
			"   back    a line\n" + strings.Repeat("           a line\n", 13) + "           … and 2 more lines\n",
		},
		"checks": {
			func(s *screen) { s.check(true, "this is so"); s.check(false, "that is so") },
			`   ok      this is so
   FAILED  that is so
`,
		},
		"all held": {
			func(s *screen) { s.step("One"); s.check(true, "this"); s.summary() },
			`
1  One
   ok      this

All 1 checks in 1 steps passed.
`,
		},
		"some failed": {
			func(s *screen) {
				s.step("One")
				s.check(true, "this")
				s.step("Two")
				s.check(false, "that the open stream ends together with the token that it was opened with")
				s.summary()
			},
			`
1  One
   ok      this

2  Two
   FAILED  that the open stream ends together with the token that it was opened
           with

1 of 2 checks FAILED:
           step 2: that the open stream ends together with the token that it was
           opened with
`,
		},
		"tokens are masked": {
			func(s *screen) {
				s.hide(crypto.SecretString(longToken))
				s.block("back", "you sent "+longToken+", did you not?")
				s.verbatim("curl " + longToken + "\n")
			},
			`   back    you sent spt_…klmn, did you not?
  curl spt_…klmn
`,
		},
		"lines to copy keep their form": {
			func(s *screen) { s.verbatim("curl \\\n  -d '{}'\n\nend\n"); s.gap() },
			"  curl \\\n    -d '{}'\n\n  end\n\n",
		},
		"nobody steers the terminal": {
			func(s *screen) { s.block("back", "a\x1b[2Jb\rc\u202ed") },
			"   back    a?[2Jb?c?d\n",
		},
		"prose": {
			func(s *screen) {
				s.paragraph("Everything runs on this machine and is gone when the demo ends: press Ctrl-C for that.")
			},
			`Everything runs on this machine and is gone when the demo ends: press Ctrl-C for
that.
`,
		},
	}
	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			var out bytes.Buffer
			test.print(newScreen(&out, os.Getenv))
			if out.String() != test.want {
				t.Errorf("printed\n%s\nwant\n%s", out.String(), test.want)
			}
			for line := range strings.Lines(out.String()) {
				if n := utf8.RuneCountInString(strings.TrimSuffix(line, "\n")); n > 80 {
					t.Errorf("a line has %d columns, want at most 80: %s", n, line)
				}
			}
		})
	}
}

func TestScreenPrintsStepsAndChecksInColour(t *testing.T) {
	var out bytes.Buffer
	s := &screen{out: &output{Writer: &out}, colour: true}
	s.step("One")
	s.check(true, "this is so,\nand that")
	want := "\n\x1b[1m1  One\x1b[0m\n   \x1b[32mok      \x1b[0mthis is so,\n           and that\n"
	if out.String() != want {
		t.Errorf("printed %q, want %q", out.String(), want)
	}
}

func TestColourIsUsedOnlyOnATerminal(t *testing.T) {
	file, err := os.CreateTemp(t.TempDir(), "out")
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	if isTerminal(file) || isTerminal(&bytes.Buffer{}) {
		t.Error("isTerminal is true for a file or a buffer")
	}
	for _, test := range []struct {
		name, value string
		want        bool
	}{
		{"TERM", "xterm-256color", true},
		{"TERM", "dumb", false},
		{"NO_COLOR", "", true},
		{"NO_COLOR", "1", false},
	} {
		got := wantsColour(func(name string) string {
			if name == test.name {
				return test.value
			}
			return ""
		})
		if got != test.want {
			t.Errorf("%s=%s: colour %t, want %t", test.name, test.value, got, test.want)
		}
	}
}

func TestSummaryReportsWhetherAllChecksPassed(t *testing.T) {
	s := newScreen(&bytes.Buffer{}, os.Getenv)
	s.check(true, "this")
	if !s.summary() {
		t.Error("summary = false although every check passed")
	}
	s.check(false, "that")
	if s.summary() {
		t.Error("the summary reports success although a check failed")
	}
}

func TestMaskShowsOnlyTheEndsOfALongTokenAndHidesShortOnes(t *testing.T) {
	for text, want := range map[string]string{
		longToken: "spt_…klmn",
		"short":   "[secret]",
		"":        "[secret]",
	} {
		if got := mask(crypto.SecretString(text)); got != want {
			t.Errorf("mask(%q) = %q, want %q", text, got, want)
		}
	}
}

func TestBriefDemoOutputShowsDetailsOnlyOfFailedSteps(t *testing.T) {
	var out bytes.Buffer
	s := newScreen(&out, os.Getenv)
	s.brief = true
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	s.runStep(ctx, "Fails", func(context.Context) error { s.block("sent", "a request"); return errors.New("no response") })
	s.runStep(ctx, "Passes", func(context.Context) error { s.check(true, "a claim"); return nil })
	s.runStep(ctx, "Stops", func(context.Context) error { interrupt(); return ctx.Err() })
	s.summary()
	const want = "1 Fails FAILED sent a request FAILED no response 2 Passes ok 3 Stops 1 of 2 checks FAILED: step 1: no response"
	if got := strings.Join(strings.Fields(out.String()), " "); got != want {
		t.Errorf("the screen shows %q, want %q", got, want)
	}
}

func TestBriefDemoHintsFitOneScreen(t *testing.T) {
	var out bytes.Buffer
	s := newScreen(&out, os.Getenv)
	s.summary()
	briefHints(s, location{program: "/home/ada/sallyport/bin/sallyport", dir: "/tmp/sallyport-demo-1", gateway: "https://127.0.0.1:18443"})
	if text := out.String(); len(wrap(text, screenWidth)) > 24 || !strings.Contains(text, "https://127.0.0.1:18443/console/") {
		t.Errorf("the demo ends with this, want at most 24 lines with the console's link:\n%s", text)
	}
}
