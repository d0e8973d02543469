package raftfsm

import (
	"testing"
	"time"
)

func TestRefreshTokenReuseSettingsAreParsed(t *testing.T) {
	for text, want := range map[string]Reuse{
		"strict":         {},
		"grace: 30s":     {Rule: ReuseGrace, Window: 30 * time.Second},
		"grace: 10m":     {Rule: ReuseGrace, Window: 10 * time.Minute},
		"grace: 24h":     {Rule: ReuseGrace, Window: 24 * time.Hour},
		"grace: 1h30m":   {Rule: ReuseGrace, Window: 90 * time.Minute},
		"grace: 1h0m30s": {Rule: ReuseGrace, Window: time.Hour + 30*time.Second},
		"overlapping":    {Rule: ReuseOverlapping},
		"non-rotating":   {Rule: ReuseNonRotating},
	} {
		got, err := ParseReuse(text)
		if err != nil || got != want {
			t.Errorf("ParseReuse(%q) = %v, %v, want %v", text, got, err, want)
		}
		if got.String() != text {
			t.Errorf("%v is written %q, want %q", want, got, text)
		}
	}
	if got, err := ParseReuse("grace:30s"); err != nil || got.Window != 30*time.Second {
		t.Errorf("ParseReuse(\"grace:30s\") = %v, %v, want a window of 30s", got, err)
	}
	for _, text := range []string{
		"", "Strict", "grace", "grace:", "grace: soon", "grace: 0s", "grace: -30s", "grace: 25h", "grace: 30", "grace: 500ms", "strict: 30s",
		"strict:", "non-rotating: 1s", "lax",
	} {
		if got, err := ParseReuse(text); err == nil {
			t.Errorf("ParseReuse(%q) = %v, want an error", text, got)
		}
	}
}

func TestReuseRuleDecidesWhetherARefreshTokenMayBeSentAgain(t *testing.T) {
	grace := Reuse{Rule: ReuseGrace, Window: 30 * time.Second}
	for name, test := range map[string]struct {
		reuse Reuse
		since time.Duration
		want  bool
	}{
		"the zero rule is strict":       {Reuse{}, 0, false},
		"strict, at once":               {Reuse{Rule: ReuseStrict}, 0, false},
		"an unknown rule":               {Reuse{Rule: 99}, 0, false},
		"grace, in the first half":      {grace, 14 * time.Second, true},
		"grace, at the half":            {grace, 15 * time.Second, false},
		"grace, a clock that went back": {grace, -time.Second, false},
		"overlapping":                   {Reuse{Rule: ReuseOverlapping}, time.Hour, true},
		"non-rotating":                  {Reuse{Rule: ReuseNonRotating}, time.Hour, true},
	} {
		if got := test.reuse.AllowsAgain(test.since); got != test.want {
			t.Errorf("%s: %v, want %v", name, got, test.want)
		}
	}
}

func FuzzParseReuse(f *testing.F) {
	for _, text := range []string{"strict", "grace: 30s", "overlapping", "non-rotating", "grace:1h0m30s"} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		reuse, err := ParseReuse(text)
		if err != nil {
			return
		}
		if again, err := ParseReuse(reuse.String()); err != nil || again != reuse {
			t.Errorf("%q parses as %v, but its text parses as %v, %v", text, reuse, again, err)
		}
	})
}
