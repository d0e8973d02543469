package clusterlog

import (
	"context"
	"crypto/rand"
	"fmt"
	"iter"
	"log/slog"
	"slices"
	"strings"

	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/internal/health"
	"github.com/sallyport-gateway/sallyport/node/audit"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// maxEvents is the capacity of the queue of events that have not been written yet.
const maxEvents = 1024

// Events turns committed Raft commands, such as joins and revocations, into audit records and queues them for writing.
type Events struct {
	// An event is a sequence that makes its records when they are written, because one command can change the groups of all users.
	waiting  chan iter.Seq[audit.Record]
	groupsOf GroupsOf
	log      *slog.Logger
}

// NewEvents returns an empty queue.
func NewEvents(groupsOf GroupsOf, log *slog.Logger) *Events {
	return &Events{waiting: make(chan iter.Seq[audit.Record], maxEvents), groupsOf: groupsOf, log: log}
}

// Committed queues the records for a command. The leader calls it after every commit. client is the address of the browser or
// identity provider whose request caused the command, or "".
func (e *Events) Committed(commit cluster.Commit, client string) {
	address := audit.AddressOf(client)
	if r, ok := eventOf(commit.Command); ok {
		r.Address = address
		if c, isRevocation := commit.Command.(*raftfsm.Revoke); isRevocation {
			r.User = userOfRevocation(commit.Before, c.Revocation)
		}
		e.enqueue(r)
	}
	switch commit.Command.(type) {
	case *raftfsm.Revoke, *raftfsm.PutAccount, *raftfsm.DeleteAccount, *raftfsm.PutAccess:
		e.enqueue(orphaned(commit)...)
	}
	if records := e.userEvents(commit, address); records != nil {
		select {
		case e.waiting <- records:
		default:
			e.log.Error("the audit event queue is full: dropping changes of users", "command", raftfsm.CommandName(commit.Command))
		}
	}
}

// AuthorRevoked logs and audits that a Raft command was rejected because the admin token that submitted it had been revoked. The leader
// does this, because only it learns of every rejection: the API request may have ended long before.
func (e *Events) AuthorRevoked(c raftfsm.Command, author string) {
	r, ok := eventOf(c)
	if !ok {
		r.Change = strings.TrimPrefix(raftfsm.CommandName(c), "*raftfsm.")
	}
	r.Kind = audit.KindAdmin
	r.Token = author
	r.Decision = audit.Denied
	r.Reason = raftfsm.ErrAuthorRevoked.Error()
	e.log.Warn("rejected a change that was requested with a revoked admin token", "token", author, "change", r.Change, "subject", r.Subject)
	e.enqueue(r)
}

// RolledBack audits that the leader has secured a state that was marked as rolled back.
func (e *Events) RolledBack(keptTokens bool) {
	r := audit.Record{Kind: audit.KindNode, Change: "roll back", Subject: "state", Reason: "tokens are revoked"}
	if keptTokens {
		r.Reason = "tokens are kept"
	}
	e.enqueue(r)
}

func (e *Events) enqueue(records ...audit.Record) {
	for _, r := range records {
		select {
		case e.waiting <- slices.Values([]audit.Record{r}):
		default:
			e.log.Error("the audit event queue is full: dropping an event", "kind", r.Kind, "change", r.Change, "subject", r.Subject)
		}
	}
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
				Kind: audit.KindRevocation, Agent: a.Name, User: a.Owner, Change: "orphan", Subject: "agent/" + a.Name, Reason: "its owner has left",
			})
		}
	}
	return records
}

// Record writes queued events to this node's audit log until ctx ends.
func (e *Events) Record(ctx context.Context, own *audit.Log) {
	health.ReportJob(ctx, nil) // a failed write is the condition of the audit log
	for {
		select {
		case records := <-e.waiting:
			for r := range records {
				e.write(ctx, own, r)
			}
		case <-ctx.Done():
			return
		}
	}
}

func (e *Events) write(ctx context.Context, own *audit.Log, r audit.Record) {
	r.ID = rand.Text()
	write := own.AppendOrHold
	if len(r.Groups) > 0 { // these come by the thousand, and must not use up the room in which revocations are held while the disk is full
		write = own.Append
	}
	if err := write(ctx, r); err != nil && ctx.Err() == nil {
		e.log.Error("cannot write an event to the audit log", "kind", r.Kind, "change", r.Change, "subject", r.Subject, "error", err)
	}
}

// eventOf returns the audit record for a command that changes sessions, nodes, keys or revocations. For a change made through the admin
// API, the API writes another record, which names the requester.
func eventOf(c raftfsm.Command) (r audit.Record, ok bool) {
	switch c := c.(type) {
	case *raftfsm.PutSession:
		return audit.Record{Kind: audit.KindLogin, User: c.User.ID, Change: "sign in", Subject: "session/" + c.Session.ID}, true
	case *raftfsm.EndSession:
		return audit.Record{Kind: audit.KindLogin, Change: "sign out", Subject: "session/" + c.ID}, true
	case *raftfsm.PutCode:
		a := c.Code.Authorization
		return audit.Record{
			Kind: audit.KindLogin, User: a.User, Agent: a.Agent, Change: "let in", Subject: "authorization/" + a.ID, Reason: a.ClientName,
		}, true
	case *raftfsm.AdmitNode:
		return audit.Record{
			Kind: audit.KindNode, Change: "join", Subject: "node/" + c.Node.ID,
			Reason: fmt.Sprintf("as %s in %s, by join token %s", c.Node.Role, c.Node.Region, c.TokenID),
		}, true
	case *raftfsm.RemoveNode:
		return audit.Record{Kind: audit.KindNode, Change: "remove", Subject: "node/" + c.ID, Reason: c.By}, true
	case *raftfsm.PutKeyring:
		var ids []string
		for _, k := range c.Keyring.Keys {
			ids = append(ids, fmt.Sprint(k.ID))
		}
		why := fmt.Sprintf("keys %s, of which %d seals, for %d nodes", strings.Join(ids, ", "), c.Keyring.Primary, len(c.Keyring.Wrapped))
		return audit.Record{Kind: audit.KindKey, Change: "put", Subject: "keyring/" + c.Keyring.Name, Reason: why}, true
	case *raftfsm.PutSigningKey:
		r := audit.Record{Kind: audit.KindKey, Change: "put", Subject: "signing key/" + c.Key.ID}
		if c.ReplacesAll {
			r.Reason = "the earlier keys were withdrawn"
		}
		return r, true
	case *raftfsm.PutCluster:
		return audit.Record{Kind: audit.KindKey, Change: "put", Subject: "certificate authority"}, true
	case *raftfsm.Revoke:
		v := c.Revocation
		return audit.Record{
			Kind: audit.KindRevocation, Change: "revoke", Subject: string(v.Kind) + "/" + v.Subject,
			Reason: strings.TrimSpace(v.Reason + " by " + v.By),
		}, true
	}
	return r, false
}
