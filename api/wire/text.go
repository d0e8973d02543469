package wire

import (
	"fmt"
	"strings"
	"time"
)

// ShortList joins the first names of a list, and counts the others.
func ShortList(names []string) string {
	const most = 20
	if len(names) > most {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:most], ", "), len(names)-most)
	}
	return strings.Join(names, ", ")
}

func FormatTime(unixMilli int64) string { return Time(unixMilli).Format(time.RFC3339) }

func Count(n int, what string) string {
	if n == 1 {
		return "1 " + what
	}
	return fmt.Sprintf("%d %ss", n, what)
}

// Time converts stored Unix milliseconds to a UTC time. Zero, meaning never, becomes the zero Time.
func Time(millis int64) time.Time {
	if millis == 0 {
		return time.Time{}
	}
	return time.UnixMilli(millis).UTC()
}

// SomeOf joins the first names of a list that has total entries.
func SomeOf(names []string, total int) string {
	const most = 12
	if total > most {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:most], ", "), total-most)
	}
	if last := len(names) - 1; last > 0 {
		return strings.Join(names[:last], ", ") + " and " + names[last]
	}
	return strings.Join(names, "")
}
