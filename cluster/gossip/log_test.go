package gossip

import (
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"
)

func TestMemberlistLogLinesAreMappedToLogLevelsAndMemberStates(t *testing.T) {
	tests := map[string]struct {
		line           string
		want           string // want is part of the log output, or empty if nothing is logged at level info or above.
		suspect, alive string
	}{
		"warning": {
			"[WARN] memberlist: Refuting a suspect message (from: b)", `level=WARN msg="Refuting a suspect message (from: b)"`, "", "",
		},
		"error":         {"[ERR] memberlist: Failed to send ack: no route", `level=WARN msg="Failed to send ack: no route"`, "", ""},
		"error, longer": {"[ERROR] memberlist: Failed to compress payload: x", `level=WARN msg="Failed to compress`, "", ""},
		"info": {
			"[INFO] memberlist: Marking b as failed, suspect timeout reached (0 peer confirmations)", `level=INFO msg="Marking b as failed`, "", "",
		},
		"debug":    {"[DEBUG] memberlist: Stream connection from=127.0.0.1:1", "", "", ""},
		"no level": {"Err: Could not set the deadline: x", `level=WARN msg="Err: Could not set`, "", ""},
		"key, packet": {
			"[ERR] memberlist: Decrypt packet failed: no installed keys could decrypt the message from=192.0.2.1:7", "keys differ from ours", "", "",
		},
		"key, stream": {
			"[ERR] memberlist: failed to receive: no installed keys could decrypt the message from=192.0.2.1:7", "from=192.0.2.1:7", "", "",
		},
		"not allowed": {"[WARN] memberlist: ignoring alive message for 'b': the node is not a member", "level=INFO", "", ""},
		"conflict":    {"[ERR] memberlist: Conflicting address for b. Mine: x", "", "", ""},
		"suspect":     {"[INFO] memberlist: Suspect b has failed, no acks received", `msg="Suspect b has failed`, "b", ""},
		"TCP alone": {
			"[WARN] memberlist: Was able to connect to b over TCP but UDP probes failed, network may be misconfigured", "level=WARN", "", "b",
		},
		"long":  {"[WARN] memberlist: " + strings.Repeat("x", 1000), strings.Repeat("x", 300), "", ""},
		"odd":   {"[WARN", `msg=[WARN`, "", ""},
		"empty": {"", `level=WARN msg=""`, "", ""},
	}
	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			var buf logBuffer
			l := newThrottledLog(slog.New(slog.NewTextHandler(&buf, nil)))
			var suspect, alive string
			l.suspect, l.alive = func(node string) { suspect = node }, func(node string) { alive = node }
			l.memberlist().Print(test.line)
			got := buf.String()
			if (test.want == "") != (got == "") || !strings.Contains(got, test.want) || len(got) > 600 {
				t.Errorf("logged %q, want %q", got, test.want)
			}
			if suspect != test.suspect || alive != test.alive {
				t.Errorf("suspect = %q, alive = %q, want %q, %q", suspect, alive, test.suspect, test.alive)
			}
		})
	}
}

func TestRepeatedLogLinesAreThrottled(t *testing.T) {
	l := newThrottledLog(slog.New(slog.DiscardHandler))
	now := time.Now()
	allowed := func(kind string, after time.Duration) (int, bool) { return l.allow(kind, now.Add(after)) }
	if _, ok := allowed("a", 0); !ok {
		t.Error("the first log line was suppressed")
	}
	if _, ok := allowed("b", 0); !ok {
		t.Error("the first log line of another kind was suppressed")
	}
	for range 3 {
		if _, ok := allowed("a", repeatEvery-1); ok {
			t.Error("the same kind of line was logged twice within a minute")
		}
	}
	if skipped, ok := allowed("a", repeatEvery); !ok || skipped != 3 {
		t.Errorf("after a minute: allowed = %t with %d skipped, want true with 3", ok, skipped)
	}
	for i := range 10 * maxKinds {
		allowed(fmt.Sprint("kind ", i), repeatEvery)
	}
	if len(l.kinds) > maxKinds {
		t.Errorf("%d kinds of lines are tracked, want at most maxKinds", len(l.kinds))
	}
	if _, ok := allowed("new", repeatEvery); ok {
		t.Error("a new kind of line was logged beyond maxKinds")
	}
	if _, ok := allowed("new", 2*repeatEvery); !ok {
		t.Error("a new kind of line was suppressed although the old kinds had expired")
	}
	l.mute()
	if _, ok := allowed("last", 3*repeatEvery); ok {
		t.Error("a line was logged after Close")
	}
}
