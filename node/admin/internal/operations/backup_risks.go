package operations

import (
	"slices"
	"time"

	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/cluster/backup"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// retiredKeyNotice is how long a removed voter's key is reported. The cluster cannot know which key the operator has kept, and the next
// scheduled backup is no sign that anybody has noticed.
const retiredKeyNotice = 7 * day

// backupKeys lists the keys of the current voters.
func backupKeys(v raftfsm.View) (keys []wire.BackupKey) {
	for n := range v.Nodes() {
		if n.OpensBackups() {
			keys = append(keys, backupKeyOf(v, n.ID))
		}
	}
	return keys
}

func backupKeyOf(v raftfsm.View, node string) wire.BackupKey {
	if k, ok := v.BackupKey(node); ok {
		return wire.BackupKey{Node: node, KEK: k.KEK, Service: k.Service}
	}
	return wire.BackupKey{Node: node}
}

// omitAbsentKeys keeps the notice from recommending the key of another lost voter, which the operator is about to remove too.
func omitAbsentKeys(r *wire.RetiredBackupKey, members []wire.Member) {
	r.Remaining = slices.DeleteFunc(r.Remaining, func(k wire.BackupKey) bool {
		return slices.ContainsFunc(members, func(m wire.Member) bool { return m.ID == k.Node && m.IsAbsent() })
	})
}

// backupRisks reports missing backups, and keys that have recently stopped opening them.
func backupRisks(v raftfsm.View, now time.Time) (risks []wire.Risk) {
	if backup.IsOverdue(v, now) {
		last := "no backup is recorded"
		if t := v.LastBackupTime(); t != 0 {
			last = "the last backup was saved at " + wire.Time(t).Format(time.RFC3339)
		}
		risks = append(risks, wire.Risk{
			Kind: "backup", Message: "users have connected accounts, and " + last,
			Remedy: "Run `sallyport backup save` every day. If a timer or CronJob should do that, read its log.",
		})
	}
	voters := backupKeys(v)
	for n := range v.Nodes() {
		retired := wire.RetiredBackupKey{BackupKey: backupKeyOf(v, n.ID), Remaining: voters}
		end := wire.Time(n.ModifyTime).Add(retiredKeyNotice)
		isRecentlyRetired := n.Removed() && retired.KEK != "" && now.Before(end)
		if isRecentlyRetired && !retired.IsShared() && backup.IsExpected(v, now) {
			risks = append(risks, wire.Risk{
				Kind: "backup", Subject: "node/" + n.ID, Message: retired.Notice(),
				Remedy: "Check your copy against a new archive with `sallyport backup inspect FILE --key KEY`. This notice ends at " +
					end.Format(time.RFC3339) + ".",
			})
		}
	}
	return risks
}
