// Package timetext parses the durations and times that users write in flags, settings and queries.
package timetext

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/pflag"
)

// leadingDays matches a number of days, a unit that time.ParseDuration lacks.
var leadingDays = regexp.MustCompile(`^([0-9]{1,5})d(.*)$`)

// Duration parses a duration such as 90d, 1h30m, 600s or 0. A day has 24 hours.
func Duration(text string) (time.Duration, error) {
	var days time.Duration
	rest := text
	if m := leadingDays.FindStringSubmatch(text); m != nil {
		n, _ := strconv.Atoi(m[1]) // the pattern matches only digits
		days, rest = time.Duration(n)*24*time.Hour, m[2]
	}
	d, err := time.ParseDuration(rest)
	if rest == "" && rest != text {
		return days, nil
	}
	if _, noUnit := strconv.Atoi(text); noUnit == nil && err != nil {
		return 0, fmt.Errorf("%q has no unit: write %ss for seconds, or m, h or d for minutes, hours or days", text, text)
	}
	if err != nil || (days > 0 && d < 0) {
		return 0, fmt.Errorf("%q is not a duration, such as 30s, 10m, 24h or 90d", text)
	}
	return days + d, nil
}

// FormatDuration writes a duration as people do, such as 7d, 1h or 1h30m. Duration parses the result.
func FormatDuration(d time.Duration) string {
	const day = 24 * time.Hour
	if d > 0 && d%day == 0 {
		return fmt.Sprintf("%dd", d/day)
	}
	text := d.String()
	if strings.HasSuffix(text, "m0s") {
		text = strings.TrimSuffix(text, "0s")
	}
	if strings.HasSuffix(text, "h0m") {
		text = strings.TrimSuffix(text, "0m")
	}
	return text
}

// WithT replaces a space between the date and the time of day with a T. RFC 3339 permits the space, and PyYAML
// writes it, but time.Parse refuses it.
func WithT(text string) string {
	date, clock, found := strings.Cut(text, " ")
	if !found || len(date) != len(time.DateOnly) {
		return text
	}
	return date + "T" + clock
}

// localLayouts are the accepted layouts besides RFC 3339. They are in local time, like the times that commands print.
var localLayouts = []string{time.DateTime, "2006-01-02 15:04", time.DateOnly, "2006-01-02T15:04:05", "2006-01-02T15:04"}

// Time parses a time, or a duration that means so long ago. An empty string gives the zero time.
func Time(text string) (time.Time, error) {
	if text == "" {
		return time.Time{}, nil
	}
	if d, err := Duration(text); err == nil && d >= 0 {
		return time.Now().Add(-d), nil
	}
	if t, err := time.Parse(time.RFC3339, WithT(text)); err == nil {
		return t, nil
	}
	for _, form := range localLayouts {
		if t, err := time.ParseInLocation(form, text, time.Local); err == nil {
			return t, nil
		}
	}
	return time.Time{}, fmt.Errorf(
		`%q is neither a time, such as 2026-01-31 or "2026-01-31 14:30", nor a duration before now, such as 24h or 7d`, text,
	)
}

// DurationFlag adds a flag that takes a duration.
func DurationFlag(flags *pflag.FlagSet, d *time.Duration, name string, value time.Duration, usage string) {
	*d = value
	flags.Var((*durationFlag)(d), name, usage)
	if value == 0 {
		flags.Lookup(name).DefValue = "" // hides the default in help texts
	}
}

type durationFlag time.Duration

func (f *durationFlag) String() string { return time.Duration(*f).String() }

// Type implements pflag.Value.
func (*durationFlag) Type() string { return "duration" }

// Set implements pflag.Value.
func (f *durationFlag) Set(text string) error {
	d, err := Duration(text)
	if err == nil {
		*f = durationFlag(d)
	}
	return err
}

// TimeFlag adds a flag that takes a time in any form that Time accepts.
func TimeFlag(flags *pflag.FlagSet, t *time.Time, name, usage string) {
	flags.Var((*timeFlag)(t), name, usage)
}

type timeFlag time.Time

func (f *timeFlag) String() string {
	if t := time.Time(*f); !t.IsZero() {
		return t.Format(time.RFC3339)
	}
	return ""
}

// Type implements pflag.Value.
func (*timeFlag) Type() string { return "time" }

// Set implements pflag.Value.
func (f *timeFlag) Set(text string) error {
	t, err := Time(text)
	if err == nil {
		*f = timeFlag(t)
	}
	return err
}
