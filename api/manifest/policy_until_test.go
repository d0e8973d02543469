package manifest

import (
	"strings"
	"testing"
	"time"
)

func TestRuleExpiryMustBeADateOrATimeWithAZone(t *testing.T) {
	describe := func(until string) string {
		documents, err := ParseYAML("p.yaml", []byte("apiVersion: sallyport/v1\nkind: Policy\nmetadata: {name: p}\n"+
			"spec:\n  allow:\n  - agents: [A]\n    tools: [u/*]\n    until: "+until+"\n"))
		if err != nil {
			return err.Error()
		}
		policy := documents[0].Resource.(*Policy)
		if problems := policy.Validate(); len(problems) > 0 {
			return problems.Error()
		}
		return PolicyOf(new(policy.Record())).Spec.Allow[0].End().Format(time.RFC3339)
	}
	for until, want := range map[string]string{
		"2027-03-31":                "2027-04-01T00:00:00Z",
		`"2028-02-28"`:              "2028-02-29T00:00:00Z",
		"2027-03-31T18:00:00+02:00": "2027-03-31T16:00:00Z",
		"2027-03-31 18:00:00+02:00": "2027-03-31T16:00:00Z",
		"2027-03-31 18:00:00":       "is neither a date",
		"2027-03-31T18:00:00":       "is neither a date",
		"2027-02-29":                "is neither a date",
		"0001-01-01T00:00:00Z":      "is neither a date",
		"7d":                        "is neither a date",
		"9999-12-31":                "is too far ahead",
		"":                          "is empty",
		`""`:                        "is empty",
	} {
		if got := describe(until); !strings.Contains(got, want) {
			t.Errorf("until: %s gives %q, want %q", until, got, want)
		}
	}
}
