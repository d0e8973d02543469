package api

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/sallyport-gateway/sallyport/cluster/backup"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// retiredKeyNotice is how long a removed voter's key is reported. The cluster cannot know which key the operator has kept, and the next
// scheduled backup is no sign that anybody has noticed.
const retiredKeyNotice = 7 * day

// BackupKey describes a voter's key-encryption key.
type BackupKey struct {
	Node    string `json:"node"`
	KEK     string `json:"kek,omitempty" doc:"The id of the key; omitted if the node has not published it."`
	Service string `json:"service,omitempty" doc:"The URL of the key management service that wraps the key."`
}

func (k BackupKey) String() string {
	if name := cmp.Or(k.Service, k.KEK); name != "" {
		return name + " of node " + k.Node
	}
	return "of node " + k.Node
}

// RetiredBackupKey is the key of a voter that is gone, and the keys that open backups from now on.
type RetiredBackupKey struct {
	BackupKey
	Remaining []BackupKey `json:"remaining" nullable:"false"`
}

// backupKeys lists the keys of the current voters.
func backupKeys(v raftfsm.View) (keys []BackupKey) {
	for n := range v.Nodes() {
		if n.OpensBackups() {
			keys = append(keys, backupKeyOf(v, n.ID))
		}
	}
	return keys
}

func backupKeyOf(v raftfsm.View, node string) BackupKey {
	if k, ok := v.BackupKey(node); ok {
		return BackupKey{Node: node, KEK: k.KEK, Service: k.Service}
	}
	return BackupKey{Node: node}
}

// RetireBackupKey describes the voters' keys without that of node. It returns nil if node is not among the voters.
func RetireBackupKey(voters []BackupKey, node string) *RetiredBackupKey {
	i := slices.IndexFunc(voters, func(k BackupKey) bool { return k.Node == node })
	if i < 0 {
		return nil
	}
	return &RetiredBackupKey{voters[i], slices.Delete(slices.Clone(voters), i, i+1)}
}

// omitAbsentKeys keeps the notice from recommending the key of another lost voter, which the operator is about to remove too.
func omitAbsentKeys(r *RetiredBackupKey, members []Member) {
	r.Remaining = slices.DeleteFunc(r.Remaining, func(k BackupKey) bool {
		return slices.ContainsFunc(members, func(m Member) bool { return m.ID == k.Node && m.IsAbsent() })
	})
}

// isShared reports whether the same --key still opens new backups.
func (r RetiredBackupKey) isShared() bool {
	return slices.ContainsFunc(r.Remaining, func(k BackupKey) bool {
		return r.KEK != "" && k.KEK == r.KEK || r.Service != "" && k.Service == r.Service
	})
}

// Notice tells the operator what the removal means for backups.
func (r RetiredBackupKey) Notice() string {
	key := "the key-encryption key " + r.String()
	switch {
	case r.KEK == "":
		return key + " opens no new backup, unless another voter shares it: keep the keys of the other voters"
	case r.isShared():
		return key + " still opens new backups, because another voter shares it"
	}
	var names []string
	for _, k := range r.Remaining {
		names = append(names, k.String())
	}
	choice := strings.Join(names, " or ")
	if len(names) > 1 {
		choice = "of a voter that stays: " + choice
	}
	return key + " opens no new backup, only earlier ones; for new backups, keep the key " + choice
}

// backupRisks reports missing backups, and keys that have recently stopped opening them.
func backupRisks(v raftfsm.View, now time.Time) (risks []Risk) {
	if backup.IsOverdue(v, now) {
		last := "no backup is recorded"
		if t := v.LastBackupTime(); t != 0 {
			last = "the last backup was saved at " + at(t).Format(time.RFC3339)
		}
		risks = append(risks, Risk{
			Kind: "backup", Message: "users have connected accounts, and " + last,
			Remedy: "Run `sallyport backup save` every day. If a timer or CronJob should do that, read its log.",
		})
	}
	voters := backupKeys(v)
	for n := range v.Nodes() {
		retired := RetiredBackupKey{backupKeyOf(v, n.ID), voters}
		end := at(n.ModifyTime).Add(retiredKeyNotice)
		if n.Removed() && retired.KEK != "" && now.Before(end) && !retired.isShared() && backup.IsExpected(v, now) {
			risks = append(risks, Risk{
				Kind: "backup", Subject: "node/" + n.ID, Message: retired.Notice(),
				Remedy: "Check your copy against a new archive with `sallyport backup inspect FILE --key KEY`. This notice ends at " +
					end.Format(time.RFC3339) + ".",
			})
		}
	}
	return risks
}
