package useraccess

import (
	"context"
	"crypto/rand"
	"fmt"

	"github.com/sallyport-gateway/sallyport/api/auditrecord"
	"github.com/sallyport-gateway/sallyport/node/audit"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// IssueToken implements userpages.Access. As for an operator's change, the record comes first, and a second record reports a failure.
func (a Access) IssueToken(ctx context.Context, c *raftfsm.PutGatewayToken) error {
	record := audit.Record{
		ID: rand.Text(), Kind: auditrecord.KindAdmin, User: c.Token.User, Agent: c.Token.Agent, Change: "issue", Subject: "token/" + c.Token.ID,
		By: "user " + c.Token.User, Decision: auditrecord.Allowed, Reason: "created by the user",
	}
	if err := a.Audit.Append(ctx, record); err != nil {
		return fmt.Errorf("record a new token in the audit log: %w", err)
	}
	_, failure := a.Cluster.Apply(ctx, c)
	if failure == nil {
		return nil
	}
	record.ID = rand.Text()
	record.Status, record.Error = "error", failure.Error()
	if err := a.Audit.Append(context.WithoutCancel(ctx), record); err != nil {
		a.Logger.Warn("cannot audit that a user's token was not created", "user", c.Token.User, "token", c.Token.ID, "error", err)
	}
	return failure
}
