package timetext

import (
	"strings"
	"testing"
	"time"

	"github.com/spf13/pflag"
)

func TestDurationsAreParsedFromText(t *testing.T) {
	for text, want := range map[string]time.Duration{
		"0": 0, "600s": 10 * time.Minute, "1h30m": 90 * time.Minute, "90d": 90 * 24 * time.Hour, "1d12h": 36 * time.Hour,
		"1.5h": 90 * time.Minute, "-1h": -time.Hour,
	} {
		if got, err := Duration(text); err != nil || got != want {
			t.Errorf("%q is %s, %v; want %s", text, got, err, want)
		}
	}
	for text, want := range map[string]string{
		"600": `"600" has no unit: write 600s for seconds`, "": "is not a duration", "soon": "is not a duration", "1d-2h": "is not a duration",
		"1h2d": "is not a duration", "999999d": "is not a duration",
	} {
		if got, err := Duration(text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q is %s, %v; want %q", text, got, err, want)
		}
	}
}

func TestDurationAndTimeFlagsParseValuesAndShowDefaults(t *testing.T) {
	flags := pflag.NewFlagSet("", pflag.ContinueOnError)
	var ttl, overlap time.Duration
	DurationFlag(flags, &ttl, "ttl", 0, "how long")
	DurationFlag(flags, &overlap, "overlap", time.Hour, "how long besides")
	var since time.Time
	TimeFlag(flags, &since, "since", "from when")
	err := flags.Parse([]string{"--ttl", "90d", "--since", "2026-01-31T00:00:00Z"})
	if err != nil || ttl != 90*24*time.Hour || overlap != time.Hour || !since.Equal(time.Date(2026, 1, 31, 0, 0, 0, 0, time.UTC)) {
		t.Errorf("got ttl %s, overlap %s, since %s, error %v; want 90 days, 1h and 2026-01-31", ttl, overlap, since, err)
	}
	if usage := flags.FlagUsages(); !strings.Contains(usage, "how long besides (default 1h0m0s)") || strings.Contains(usage, "(default 0") {
		t.Errorf("help = %s, want the default of 1h and no default of 0", usage)
	}
}

func TestAbsoluteAndRelativeTimesAreParsed(t *testing.T) {
	at := func(text string) time.Time {
		when, err := time.ParseInLocation("2006-01-02 15:04:05.000", text, time.Local)
		if err != nil {
			t.Fatal(err)
		}
		return when
	}
	for text, want := range map[string]time.Time{
		"2026-12-01":          at("2026-12-01 00:00:00.000"),
		"2026-12-01 14:30":    at("2026-12-01 14:30:00.000"),
		"2026-12-01 14:30:05": at("2026-12-01 14:30:05.000"),
		// `sallyport audit search` prints times in this format, so users must be able to paste them.
		"2026-12-01 14:30:05.123": at("2026-12-01 14:30:05.123"),
		"2026-12-01T14:30:05":     at("2026-12-01 14:30:05.000"),
		"2026-12-01T14:30:05Z":    time.Date(2026, 12, 1, 14, 30, 5, 0, time.UTC),
		"":                        {},
	} {
		if got, err := Time(text); err != nil || !got.Equal(want) {
			t.Errorf("%q is %s, %v; want %s", text, got, err, want)
		}
	}
	for text, want := range map[string]time.Duration{"0s": 0, "0": 0, "90m": 90 * time.Minute, "7d": 7 * 24 * time.Hour} {
		got, err := Time(text)
		// Two hours of tolerance are allowed, because the last seven days may include a change of daylight saving time.
		if ago := time.Since(got); err != nil || (ago-want).Abs() > 2*time.Hour {
			t.Errorf("Time(%q) is %s ago (err %v), want about %s", text, ago, err, want)
		}
	}
	for _, text := range []string{"d", "-7d", "7 d", "-1h", "2026-13-01", "12-01-2026", "now"} {
		if got, err := Time(text); err == nil {
			t.Errorf("Time(%q) = %s, want an error", text, got)
		}
	}
}
