//go:build faults

package faults

import (
	"strings"
	"time"
)

// lastLine returns the last line of a program's output.
func lastLine(text []byte) string {
	lines := strings.Split(strings.TrimSpace(string(text)), "\n")
	return lines[len(lines)-1]
}

// clock measures the time since the start of a run.
type clock struct{ began time.Time }

func (c clock) now() time.Duration { return time.Since(c.began) }

func (c clock) at(elapsed time.Duration) time.Time { return c.began.Add(elapsed) }
