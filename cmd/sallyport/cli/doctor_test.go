package cli

import (
	"fmt"
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/internal/health"
)

func TestDoctorPrintsProblemsFirstAndSummarizesTheRest(t *testing.T) {
	var found wire.Health
	add := func(kind health.Kind, subject string, state health.State) {
		c := health.Condition{Kind: kind, Subject: subject, State: state, Message: "message", Remedy: "remedy"}
		found.Conditions = append(found.Conditions, wire.ClusterCondition{Condition: c, Nodes: []string{"a"}})
	}
	for i := range 400 {
		add(health.Upstream, fmt.Sprint("idle", i), health.Unknown)
		add(health.Credential, fmt.Sprint("idle", i), health.OK)
	}
	add(health.Disk, "forecast", health.Unknown)
	add(health.Upstream, "crm", health.Warning)
	report := func(all bool) string {
		var out strings.Builder
		lines := newTable(&out, screen{})
		healthReport(lines, found, all, all)
		if err := lines.end(); err != nil {
			t.Fatal(err)
		}
		return out.String()
	}
	short := report(false)
	if !strings.HasPrefix(short, "WARNING  upstream/crm") || !strings.Contains(short, "UNKNOWN  disk/forecast, upstream (400)\n") ||
		!strings.HasSuffix(short, "unknown: 401, ok: 400\n") || strings.Count(short, "\n") > 8 {
		t.Errorf("doctor printed:\n%s\nwant the warning and a summary, in at most 8 lines", short)
	}
	if all := report(true); !strings.Contains(all, "UNKNOWN  upstream/idle399") || !strings.Contains(all, "credential/idle399") {
		t.Errorf("doctor --all printed:\n%s\nwant every condition", all)
	}
}

func TestDoctorCommandReportsAccountsAwaitingDeletionWithoutFailing(t *testing.T) {
	found := wire.Health{Grace: []wire.AccountsInGrace{{Provider: "corp", Accounts: 12}}}
	var out strings.Builder
	lines := newTable(&out, screen{})
	healthReport(lines, found, false, false)
	if err := lines.end(); err != nil {
		t.Fatal(err)
	}
	if severity := worstSeverity(found); severity != 0 || !strings.Contains(out.String(), "keeps 12 connected accounts") {
		t.Errorf("doctor found the severity %d and printed:\n%s\nwant 0 and the count", severity, &out)
	}
}
