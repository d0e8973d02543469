package adminconsole

import "github.com/sallyport-gateway/sallyport/api/client"

func approvalsPage(q *request) error {
	query := client.ApprovalQuery{Status: q.Value("status"), Agent: q.Value("agent"), User: q.Value("user")}
	list, err := q.api.ApprovalPage(q.ctx, query, q.page())
	if err != nil {
		q.report(err)
	}
	q.noteUnknownUser(len(list.Items))
	return q.render("approvals", "Approvals", data{"Approvals": list})
}

func withdrawApproval(q *request) error {
	if _, err := q.api.WithdrawApproval(q.ctx, q.Value("id")); err != nil {
		return err
	}
	return q.done(q.Back(), "The request is withdrawn.")
}
