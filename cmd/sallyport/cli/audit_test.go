package cli

import (
	"strings"
	"testing"

	"github.com/sallyport-gateway/sallyport/api/wire"
)

func TestTheAuditTableNamesApproverAndVerdict(t *testing.T) {
	for want, r := range map[string]wire.AuditRecord{
		"approval corp#grace crm/refund deny Too much.":   {Kind: "approval", By: "corp#grace", Change: "deny", Reason: "Too much."},
		"use A crm/refund allowed approved by corp#grace": {Kind: "use", By: "corp#grace", Decision: "allowed"},
	} {
		var text strings.Builder
		table := newTable(&text, screen{})
		r.Agent = "A"
		r.Upstream = "crm"
		r.Item = "refund"
		r.Approval = "a1"
		recordRow(table, r)
		if err := table.out.Flush(); err != nil || !strings.HasSuffix(strings.Join(strings.Fields(text.String()), " "), want) {
			t.Errorf("the row is %q (error %v), want it to end in %q", text.String(), err, want)
		}
	}
}

func TestTheAuditTableNamesTheHolderOfALocalToken(t *testing.T) {
	var text strings.Builder
	table := newTable(&text, screen{})
	recordRow(table, wire.AuditRecord{Kind: "login", Agent: "A", Token: "gt-1", Change: "issue local token", Subject: "token/gt-1"})
	const want = "login A issue local token token/gt-1"
	if err := table.out.Flush(); err != nil || !strings.Contains(strings.Join(strings.Fields(text.String()), " "), want) {
		t.Errorf("the row is %q (error %v), want it to have %q", text.String(), err, want)
	}
}
