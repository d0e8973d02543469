package adminconsole

import "github.com/sallyport-gateway/sallyport/node/api/client"

func approvalsPage(q *request) error {
	list, err := q.api.ApprovalPage(q.ctx, client.ApprovalQuery{Status: q.Value("status"), Agent: q.Value("agent")}, q.page())
	if err != nil {
		return err
	}
	return q.render("approvals", "Approvals", data{"Approvals": list})
}

func withdrawApproval(q *request) error {
	if _, err := q.api.WithdrawApproval(q.ctx, q.Value("id")); err != nil {
		return err
	}
	return q.done(q.Back(), "The request is withdrawn.")
}
