package auditrecord

import "testing"

func TestExplanationDoesNotRepeatTheStatus(t *testing.T) {
	const message = "billing answered with status 502"
	for _, test := range []struct{ refusal, shown string }{
		{"status 502", ""},
		{"status 502, whose text is recorded only with spec.record or --audit-arguments", ""},
		{"status 502, whose text has an unknown encoding", "status 502, whose text has an unknown encoding"},
		{"status 502: no healthy backend", "no healthy backend"},
		{"status 401", "status 401"},
		{"status 401: bad key", "status 401: bad key"},
	} {
		want := message
		if test.shown != "" {
			want += "; the server said: " + test.shown
		}
		if got := (Record{Error: message, Refusal: test.refusal}).Explanation(); got != want {
			t.Errorf("the explanation is %q, want %q", got, want)
		}
	}
}
