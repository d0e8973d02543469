package cli

import "strings"

// colour is an ANSI escape sequence that sets the text colour. Empty means no colour.
type colour string

const (
	green  colour = "\x1b[32m"
	yellow colour = "\x1b[33m"
	red    colour = "\x1b[31m"
)

func paint(text string, c colour) string {
	if c == "" {
		return text
	}
	return string(c) + text + "\x1b[0m"
}

// isState reports whether the column with this heading holds status words.
func isState(heading string) bool {
	switch heading {
	case "DEFINITION", "HEALTH", "RESULT", "SERVING", "STATE":
		return true
	}
	return false
}

// stateColour returns green for a healthy status, yellow for one that may need attention, and red for a failure.
func stateColour(heading, word string) colour {
	if !isState(heading) {
		return ""
	}
	switch word {
	case "active", "alive", "allowed", "approved", "leader", "non-voter", "ok", "reachable", "voter", "yes":
		return green
	case "cancelled", "changed", "expired", "joining", "paused", "redacted", "shut down", "suspect", "uncertain", "unknown", "warning":
		return yellow
	case "dead", "denied", "disabled", "empty", "ended", "error", "failing", "no", "refused", "revoked", "stopped", "suspended", "tool_error":
		return red
	}
	return ""
}

// paintDiff colours the added and removed lines of a unified diff. The --- and +++ headers lie outside hunks and stay plain.
func paintDiff(text string) string {
	lines := strings.Split(text, "\n")
	hunk := false
	for i, line := range lines {
		switch {
		case strings.HasPrefix(line, "@@"):
			hunk = true
		case strings.HasPrefix(line, "diff "):
			hunk = false
		case hunk && strings.HasPrefix(line, "+"):
			lines[i] = paint(line, green)
		case hunk && strings.HasPrefix(line, "-"):
			lines[i] = paint(line, red)
		}
	}
	return strings.Join(lines, "\n")
}
