package clusterlog

import (
	"crypto/rand"
	"fmt"
	"iter"
	"log/slog"
	"strings"

	"github.com/sallyport-gateway/sallyport/api/auditrecord"
	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/node/audit"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// Events turns committed Raft commands, such as joins and revocations, into audit records.
type Events struct {
	// Append is audit.Log.AppendCommitted. It must be set before the cluster starts.
	Append  func(records iter.Seq[audit.Record], isRepair bool) error
	factsOf FactsOf
	log     *slog.Logger
}

// NewEvents returns Events without Append.
func NewEvents(factsOf FactsOf, log *slog.Logger) *Events {
	return &Events{factsOf: factsOf, log: log}
}

// Committed writes the records for a command, and waits until they are on disk. The leader calls it after every commit, before it
// acknowledges the command. client is the address of the browser or identity provider whose request caused the command, or "".
func (e *Events) Committed(commit cluster.Commit, client string) {
	address := audit.AddressOf(client)
	var records []audit.Record
	if r, ok := eventOf(commit.Command); ok {
		r.Address = address
		if c, isRevocation := commit.Command.(*raftfsm.Revoke); isRevocation {
			r.User = userOfRevocation(commit.Before, c.Revocation)
		}
		records = append(records, r)
	}
	switch commit.Command.(type) {
	case *raftfsm.Revoke, *raftfsm.PutSCIMUser, *raftfsm.DeleteSCIMUser, *raftfsm.PutAccess, *raftfsm.DeactivateDormantSCIMUser:
		records = append(records, orphaned(commit)...)
	}
	if ofUsers := e.userEvents(commit, address); len(records) > 0 || ofUsers != nil {
		e.write(raftfsm.CommandName(commit.Command), commit.IsRepair(), records, ofUsers)
	}
}

// AuthorRevoked logs and audits that a Raft command was rejected because the admin token that submitted it had been revoked. The leader
// does this, because only it learns of every rejection: the API request may have ended long before.
func (e *Events) AuthorRevoked(c raftfsm.Command, author string) {
	r, ok := eventOf(c)
	if !ok {
		r.Change = strings.TrimPrefix(raftfsm.CommandName(c), "*raftfsm.")
	}
	r.Kind = auditrecord.KindAdmin
	r.Token = author
	r.Decision = auditrecord.Denied
	r.Reason = raftfsm.ErrAuthorRevoked.Error()
	e.log.Warn("rejected a change that was requested with a revoked admin token", "token", author, "change", r.Change, "subject", r.Subject)
	e.write(raftfsm.CommandName(c), false, []audit.Record{r}, nil)
}

// RolledBack audits that the leader has secured a state that was marked as rolled back.
func (e *Events) RolledBack(keptTokens bool) {
	r := audit.Record{Kind: auditrecord.KindNode, Change: "roll back", Subject: "state", Reason: "tokens are revoked"}
	if keptTokens {
		r.Reason = "tokens are kept"
	}
	e.write("rollback", true, []audit.Record{r}, nil)
}

// write writes records and then ofUsers, which may be nil. Those are made one by one, because a command can change the groups of all users.
func (e *Events) write(event string, isRepair bool, records []audit.Record, ofUsers iter.Seq[audit.Record]) {
	err := e.Append(func(yield func(audit.Record) bool) {
		yieldWithID := func(r audit.Record) bool {
			r.ID = rand.Text()
			return yield(r)
		}
		for _, r := range records {
			if !yieldWithID(r) {
				return
			}
		}
		if ofUsers != nil {
			ofUsers(yieldWithID)
		}
	}, isRepair)
	if err == nil {
		return
	}
	log := e.log
	if len(records) > 0 {
		log = log.With("change", records[0].Change, "subject", records[0].Subject)
	}
	log.Error("cannot write an event to the audit log", "event", event, "error", err)
}

// orphaned returns a record for each agent whose owner a command has revoked. Such an agent needs a new owner.
func orphaned(commit cluster.Commit) (records []audit.Record) {
	view := commit.After
	users, _ := affectedUsers(commit.Command, commit.Before, view)
	if users == nil {
		return nil
	}
	for id := range users {
		if owner, ok := view.User(id); !ok || owner.RevokedIndex != view.Index() {
			continue
		}
		for a := range view.AgentsOwnedBy(id) {
			records = append(records, audit.Record{
				Kind: auditrecord.KindRevocation, Agent: a.Name, User: a.Owner, Change: "orphan", Subject: "agent/" + a.Name,
				Reason: "its owner has left",
			})
		}
	}
	return records
}

// eventOf returns the audit record for a command that changes sessions, nodes, keys or revocations. For a change made through the admin
// API, the API writes another record, which names the requester.
func eventOf(c raftfsm.Command) (r audit.Record, ok bool) {
	switch c := c.(type) {
	case *raftfsm.PutSession:
		return audit.Record{Kind: auditrecord.KindLogin, User: c.User.ID, Change: "sign in", Subject: "session/" + c.Session.ID}, true
	case *raftfsm.EndSession:
		return audit.Record{Kind: auditrecord.KindLogin, Change: "sign out", Subject: "session/" + c.ID}, true
	case *raftfsm.PutCode:
		a := c.Code.Authorization
		return audit.Record{
			Kind: auditrecord.KindLogin, User: a.User, Agent: a.Agent, Change: "let in", Subject: "authorization/" + a.ID, Reason: a.ClientName,
		}, true
	case *raftfsm.AdmitNode:
		return audit.Record{
			Kind: auditrecord.KindNode, Change: "join", Subject: "node/" + c.Node.ID,
			Reason: fmt.Sprintf("as %s in %s, by join token %s", c.Node.Role, c.Node.Region, c.TokenID),
		}, true
	case *raftfsm.RemoveNode:
		return audit.Record{Kind: auditrecord.KindNode, Change: "remove", Subject: "node/" + c.ID, Reason: c.By}, true
	case *raftfsm.PutKeyring:
		var ids []string
		for _, k := range c.Keyring.Keys {
			ids = append(ids, fmt.Sprint(k.ID))
		}
		why := fmt.Sprintf("keys %s, of which %d seals, for %d nodes", strings.Join(ids, ", "), c.Keyring.Primary, len(c.Keyring.Wrapped))
		return audit.Record{Kind: auditrecord.KindKey, Change: "put", Subject: "keyring/" + c.Keyring.Name, Reason: why}, true
	case *raftfsm.PutSigningKey:
		r := audit.Record{Kind: auditrecord.KindKey, Change: "put", Subject: "signing key/" + c.Key.ID}
		if c.ReplacesAll {
			r.Reason = "the earlier keys were withdrawn"
		}
		return r, true
	case *raftfsm.PutCluster:
		return audit.Record{Kind: auditrecord.KindKey, Change: "put", Subject: "certificate authority"}, true
	case *raftfsm.Revoke:
		v := c.Revocation
		return audit.Record{
			Kind: auditrecord.KindRevocation, Change: "revoke", Subject: string(v.Kind) + "/" + v.Subject,
			Reason: strings.TrimSpace(v.Reason + " by " + v.By),
		}, true
	}
	return r, false
}
