package demo

import (
	"bytes"
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/sallyport-gateway/sallyport/api/client"
)

// showRedaction shows redaction: two agents read the same record and see different fields.
func (t *tour) showRedaction(ctx context.Context) error {
	const number, mail = "078-05-1120", "ada.marlowe@example.com"
	read := toolCall("crm", "get_customer", map[string]any{"id": "C-1001"})
	whole, err := t.call(ctx, t.finance, read)
	if err != nil {
		return err
	}
	t.screen.check(
		bytes.Contains(whole.received, []byte(number)) && bytes.Contains(whole.received, []byte(mail)), "FinanceAgent sees the whole record",
	)
	t.screen.gap()

	began := time.Now()
	part, err := t.call(ctx, t.support, read)
	if err != nil {
		return err
	}
	t.screen.check(part.result != nil && !bytes.Contains(part.received, []byte(number)) && !bytes.Contains(part.received, []byte(mail)),
		"SupportAgent sees no SSN and no email address, not even in the notes")
	outcome, err := t.node.Audit(ctx, client.AuditQuery{Kind: "outcome", Agent: t.support.name, Since: began})
	if err != nil {
		return fmt.Errorf("read the audit record of the redactions: %w", err)
	}
	t.screen.check(len(outcome.Redactions) > 0, "the audit log names the redactions: "+strings.Join(outcome.Redactions, ", "))
	return nil
}
