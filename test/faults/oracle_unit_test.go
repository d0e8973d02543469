//go:build faults

package faults

import (
	"strings"
	"testing"
	"time"
)

func TestCheckerFindsCallsAfterRevocation(t *testing.T) {
	const second = time.Second
	for name, c := range map[string]struct {
		start, arrived, sent time.Duration
		node                 int
		ending               Revocation
		want                 string
	}{
		"never revoked":           {start: 5 * second, arrived: 6 * second},
		"before the confirmation": {start: 5 * second, arrived: 60 * second, ending: Revocation{Confirmed: 6 * second}},
		"after the confirmation": {
			start: 7 * second, arrived: 8 * second, ending: Revocation{Confirmed: 6 * second}, want: "was confirmed at 6.000s",
		},
		"after the confirmation, refused": {start: 7 * second, ending: Revocation{Confirmed: 6 * second}},
		"pending at that node": {
			start: 7 * second, arrived: 8 * second, node: 2, ending: Revocation{Refusing: map[int]time.Duration{2: 6 * second}},
			want: "was said at 6.000s to refuse",
		},
		"pending at another": {
			start: 7 * second, arrived: 8 * second, node: 1, ending: Revocation{Refusing: map[int]time.Duration{2: 6 * second}},
		},
		"within max_staleness of the commit": {start: 15 * second, arrived: 40 * second, ending: Revocation{Committed: 6 * second}},
		"later than that": {
			start: 17 * second, arrived: 18 * second, ending: Revocation{Committed: 6 * second}, want: "was committed by 6.000s",
		},
		"when all were said to have stopped": {
			start: 17 * second, arrived: 18 * second, ending: Revocation{Stops: 16 * second}, want: "were said to stop by 16.000s",
		},
		"before that": {start: 15 * second, arrived: 18 * second, ending: Revocation{Stops: 16 * second}},
		"a stream that ended": {
			start: second, arrived: second, sent: 6500 * time.Millisecond, ending: Revocation{Confirmed: 6 * second},
		},
		"a stream that goes on": {
			start: second, arrived: second, sent: 8 * second, ending: Revocation{Confirmed: 6 * second}, want: "what was sent at 8.000s",
		},
		"a stream while it is only committed": {start: second, arrived: second, sent: 8 * second, ending: Revocation{Committed: 6 * second}},
	} {
		o := NewOracle()
		o.Called(Call{ID: "c", Token: "t", Node: c.node, Start: c.start})
		if c.arrived > 0 {
			o.Arrived("c", c.arrived)
			o.Arrived("c", c.arrived+time.Hour) // A second arrival of the same call at the upstream must not change the verdict.
		}
		if c.sent > 0 {
			o.Received("c", c.sent)
		}
		o.UpdateRevocation("t", func(e *Revocation) {
			refusing := e.Refusing
			*e = c.ending
			if e.Refusing == nil {
				e.Refusing = refusing
			}
		})
		got := o.Violations(10 * second)
		if (c.want == "" && len(got) > 0) || (c.want != "" && (len(got) != 1 || !strings.Contains(got[0], c.want))) {
			t.Errorf("%s: %q, want %q", name, got, c.want)
		}
	}
}

func TestCheckerFindsAuditedCallsWithStaleStateOrRevokedTokens(t *testing.T) {
	committed := time.Date(2026, 11, 1, 12, 0, 0, 0, time.UTC)
	o := NewOracle()
	o.UpdateRevocation("t", func(e *Revocation) { e.Committed, e.Wall = time.Second, committed })
	for name, c := range map[string]struct {
		use  Use
		want string
	}{
		"another token":            {Use{Token: "x", Time: committed.Add(time.Hour)}, ""},
		"before":                   {Use{Token: "t", Time: committed.Add(-time.Second)}, ""},
		"after, by an older state": {Use{Token: "t", Time: committed.Add(3 * time.Second), Staleness: 4 * time.Second}, ""},
		"after, by a state with it": {
			Use{Token: "t", Time: committed.Add(3 * time.Second), Staleness: 2 * time.Second}, "was committed by 12:00:00.000",
		},
		"with a state older allowed": {Use{Token: "x", Time: committed, Staleness: 11 * time.Second}, "allowed are 10s"},
	} {
		got := o.AuditViolations([]Use{c.use}, 10*time.Second)
		if (c.want == "" && len(got) > 0) || (c.want != "" && (len(got) != 1 || !strings.Contains(got[0], c.want))) {
			t.Errorf("%s: %q, want %q", name, got, c.want)
		}
	}
}

func TestCheckerFindsCallsThatRanTwiceOrRanAlthoughReportedSafeToRetry(t *testing.T) {
	const stale, warning = `{"error":{"code":1002}}`, `{"error":{"code":1003,"message":"` + mayHaveRun + `"}}`
	for name, c := range map[string]struct {
		status           int
		body, runs, want string
	}{
		"success":                 {200, `{"result":{}}`, "first", ""},
		"refused and repeated":    {401, `{}`, "repeat", ""},
		"warned":                  {200, warning, "first", ""},
		"stream without response": {200, ": waiting\n\n", "first", ""},
		"repeated by the gateway": {200, `{"result":{}}`, "first first", "ran 2 times"},
		"repeated by the client":  {401, warning, "first repeat", "ran 2 times"},
		"status without warning":  {503, `{}`, "first", "answered 503"},
		"error without warning":   {200, stale, "first", "answered 200"},
		"event without warning":   {200, "event: message\ndata: " + stale + "\n\n", "first", "answered 200"},
	} {
		o := NewOracle()
		o.Called(Call{ID: "first"})
		o.Called(Call{ID: "repeat", RepeatOf: "first"})
		o.Answered("first", c.status, []byte(c.body))
		for id := range strings.FieldsSeq(c.runs) {
			o.Arrived(id, time.Second)
		}
		if got := strings.Join(o.RunViolations(), "\n"); !strings.Contains(got, c.want) || (c.want == "" && got != "") {
			t.Errorf("%s: violations = %q, want %q", name, got, c.want)
		}
	}
}
