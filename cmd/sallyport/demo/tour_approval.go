package demo

import (
	"bytes"
	"context"
	_ "embed"
	"errors"
	"fmt"
	"strings"
	"time"

	"golang.org/x/net/html"

	"github.com/sallyport-gateway/sallyport/api/client"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/internal/retry"
)

// approvalDocuments let FinanceAgent book on the payroll account, and require a finance lead's approval for large payments.
//
//go:embed approval.yaml
var approvalDocuments string

// review summarizes the pages that a user saw while approving a call.
type review struct{ request, arguments, lastHeading string }

// showApproval shows a call that waits until a user approves it, and the audit records that link the three.
func (t *tour) showApproval(ctx context.Context) error {
	if err := t.node.Apply(ctx, approvalFile, approvalDocuments); err != nil {
		return err
	}
	t.screen.block("policy", "FinanceAgent may now book on payroll, but a payment above 1000.00 needs a member of finance-leads")
	payment := toolCall("accounting", "write_transaction", map[string]any{"account": "payroll", "amount": -2500000, "memo": "crew bonus"})
	if err := t.printRequest(t.finance, payment); err != nil {
		return err
	}
	began, before := time.Now(), t.accounting.Calls()
	waiting, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	var got response
	sent := make(chan error, 1)
	go func() {
		var err error
		got, err = t.finance.send(waiting, payment)
		stop(errors.Join(errors.New("the call did not wait for approval"), err))
		sent <- err
	}()

	request, err := t.node.PendingApproval(waiting)
	if err != nil {
		return err
	}
	asked, err := t.use(ctx, t.finance, "accounting/write_transaction", began)
	if err != nil {
		return err
	}
	t.screen.block("waits", request.URL)
	t.screen.check(t.accounting.Calls() == before, "the call waits for a person, and has not reached accounting")
	t.screen.gap()

	seen, err := t.people.Approve(ctx, request.URL, grace)
	if err != nil {
		return fmt.Errorf("approve as Grace: %w", err)
	}
	t.screen.block("Grace", "opens the link, signs in, and reads: "+seen.request, seen.arguments, "approves: "+seen.lastHeading)
	if err := <-sent; err != nil {
		return err
	}
	t.printResponse(got)
	t.screen.check(strings.Contains(seen.arguments, "-2500000") && strings.Contains(seen.arguments, "crew bonus"), "she saw the arguments")
	t.screen.check(bytes.Contains(got.result, []byte("structuredContent")) && t.accounting.Calls() == before+1,
		"the same call then continued, and reached accounting once")
	return t.auditApproval(ctx, request.ID, asked, began)
}

// auditApproval prints and checks the records of a request for approval, of the decision, and of the call that used it.
func (t *tour) auditApproval(ctx context.Context, id string, asked wire.AuditRecord, began time.Time) error {
	decided, err := t.node.Audit(ctx, client.AuditQuery{Kind: "approval", Since: began})
	if err != nil {
		return fmt.Errorf("read the record of the approval: %w", err)
	}
	used, err := t.use(ctx, t.finance, "accounting/write_transaction", began)
	if err != nil {
		return err
	}
	t.screen.block("audit",
		fmt.Sprintf("%s %s: %s %s/%s", clock(asked), asked.Decision, asked.Agent, asked.Upstream, asked.Item),
		fmt.Sprintf("%s %s: by %s", clock(decided), decided.Change, decided.By),
		fmt.Sprintf("%s %s: %s %s/%s", clock(used), used.Decision, used.Agent, used.Upstream, used.Item))
	showsEachStep := asked.Decision == "asked" && decided.By == identityProvider+"#"+grace && used.Decision == "allowed"
	sharesID := asked.Approval == id && decided.Approval == id && used.Approval == id
	t.screen.check(showsEachStep && sharesID, "one id links the request, the approver and the call: "+id)
	return nil
}

// PendingApproval waits for a pending request for approval.
func (s *environment) PendingApproval(ctx context.Context) (wire.CallApproval, error) {
	for range retry.Poll(ctx, auditPause) {
		found, err := s.admin.Approvals(ctx, client.ApprovalQuery{Status: "pending"})
		switch {
		case len(found) > 0:
			return *found[0], nil
		case err != nil && ctx.Err() == nil:
			return wire.CallApproval{}, fmt.Errorf("list the requests for approval: %w", err)
		}
	}
	return wire.CallApproval{}, context.Cause(ctx)
}

// Approve opens a request for approval in the simulated browser, signs in as the user, and approves.
func (s *environment) Approve(ctx context.Context, address, person string) (review, error) {
	b, request, err := s.signIn(ctx, address, person)
	if err != nil {
		return review{}, err
	}
	last, err := b.press(ctx, request, "approve")
	if err != nil {
		return review{}, err
	}
	var arguments []string
	for n := range request.root.Descendants() {
		if n.Type == html.ElementNode && n.Data == "dt" && attribute(n.Parent, "class") == "arguments" {
			arguments = append(arguments, text(n)+" "+text(n.NextSibling))
		}
	}
	return review{request: request.lead(), arguments: strings.Join(arguments, ", "), lastHeading: last.heading()}, nil
}
