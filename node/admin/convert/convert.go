// Package convert turns a node's own types into their copies in package wire. There are two of each, so that clients do not depend on the
// node, the path of a call does not depend on the API, and a stored format does not change with a response.
package convert

import (
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/cluster/backup"
	"github.com/sallyport-gateway/sallyport/node/credential"
	"github.com/sallyport-gateway/sallyport/node/identity"
	"github.com/sallyport-gateway/sallyport/node/policy/approval"
)

// BackupMeta converts the content of an archive's meta.json.
func BackupMeta(m backup.Meta) wire.BackupMeta {
	return wire.BackupMeta{
		Format: m.Format, Cluster: m.Cluster, Incarnation: m.Incarnation, Index: m.Index, Time: m.Time, Node: m.Node, Version: m.Version,
		KEK: m.KEK, WrappedKEK: m.WrappedKEK, VotersLeftOut: m.VotersLeftOut, Exposed: m.Exposed,
		Records:  wire.Records(m.Records),
		Keyrings: each(m.Keyrings, func(k backup.ArchivedKeyring) wire.ArchivedKeyring { return wire.ArchivedKeyring(k) }),
		Voters:   each(m.Voters, func(k backup.VoterKey) wire.VoterKey { return wire.VoterKey(k) }),
	}
}

// Approval converts the summary of a request for approval.
func Approval(s approval.Summary) wire.CallApproval {
	return wire.CallApproval{
		ID: s.ID, Status: wire.ApprovalStatus(s.Status), Outcome: string(s.Outcome), URL: s.URL,
		Agent: s.Agent, User: s.User, UserName: s.UserName, Workload: s.Workload, Claims: s.Claims, Caller: s.Caller,
		Upstream: s.Upstream, Tool: s.Tool, Policies: s.Policies, Approvers: s.Approvers,
		Created: s.Created, Expires: s.Expires, Announced: s.Announced,
		Decisions: each(s.Decisions, func(d approval.UserDecision) wire.UserDecision { return wire.UserDecision(d) }),
	}
}

// Survival converts the counts of what becomes of users' accounts.
func Survival(counts []credential.AccountSurvival) []wire.AccountSurvival {
	return each(counts, func(n credential.AccountSurvival) wire.AccountSurvival { return wire.AccountSurvival(n) })
}

// Unconfirmed converts the counts of restored users who may have left.
func Unconfirmed(counts []identity.UnconfirmedUsers) []wire.UnconfirmedUsers {
	return each(counts, func(n identity.UnconfirmedUsers) wire.UnconfirmedUsers { return wire.UnconfirmedUsers(n) })
}

// each keeps the difference between nil and an empty list, which shows in JSON.
func each[From, To any](list []From, convert func(From) To) []To {
	if list == nil {
		return nil
	}
	converted := make([]To, len(list))
	for i, element := range list {
		converted[i] = convert(element)
	}
	return converted
}
