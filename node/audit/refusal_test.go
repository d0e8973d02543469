package audit

import "testing"

func TestExplanationOmitsARefusalThatOnlyRepeatsTheStatus(t *testing.T) {
	const message = "billing answered with status 502"
	for refusal, isShown := range map[string]bool{
		"status 502": false,
		"status 502, whose text is recorded only with spec.record or --audit-arguments": false,
		"status 502, whose text has an unknown encoding":                                true,
		"status 502: no healthy backend":                                                true,
		"status 401":                                                                    true,
	} {
		want := message
		if isShown {
			want += "; the server said: " + refusal
		}
		if got := (Record{Error: message, Refusal: refusal}).Explanation(); got != want {
			t.Errorf("the explanation is %q, want %q", got, want)
		}
	}
}
