package backup

import (
	"time"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// maxAge is the age beyond which the latest backup is overdue. A daily backup may be late, but not fail twice.
const maxAge = 48 * time.Hour

// IsOverdue reports whether users' connected accounts have gone without a backup for two days. Unlike the configuration, accounts cannot
// be applied again from files. Backups are recorded only once the cluster has raftfsm.FeatureBackupRecords, so the time before that does
// not count.
func IsOverdue(v raftfsm.View, now time.Time) bool {
	limit := now.Add(-maxAge)
	// A time far in the future comes from a wrong clock, and must not silence the alert until then.
	isRecent := func(millis int64) bool { return now.Sub(time.UnixMilli(millis)).Abs() <= maxAge }
	return v.Has(raftfsm.FeatureBackupRecords) && !isRecent(v.LevelTime()) && !isRecent(v.LastBackupTime()) && hasAccountBefore(v, limit)
}

// IsExpected reports whether the cluster has backups or should have them.
func IsExpected(v raftfsm.View, now time.Time) bool {
	return v.LastBackupTime() != 0 || hasAccountBefore(v, now)
}

func hasAccountBefore(v raftfsm.View, limit time.Time) bool {
	for u := range v.Upstreams() {
		// Such an upstream has credentials for users, but the gateway obtains them by itself, so they need no backup.
		if u.Source() == raftfsm.SourceExchange {
			continue
		}
		for c := range v.CredentialsAt(u.Name) {
			if c.IsAccount() && c.State == raftfsm.CredentialActive && c.CreateTime < limit.UnixMilli() {
				return true
			}
		}
	}
	return false
}
