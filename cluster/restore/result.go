// Package restore computes what restoring a backup does: it re-encrypts the archive's secrets for this cluster, and reports which
// tokens, credentials, roles and rules change.
package restore

import (
	"fmt"
	"slices"

	"github.com/sallyport-gateway/sallyport/cluster/backup"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// Options control a restore.
type Options struct {
	// Keyrings are the archive's keyrings, encrypted with this node's public key (see backup.Keys.WrapTo). They can be omitted if this
	// cluster made the archive and still has its keys, or if this node has the key-encryption key with which the archive was made.
	Keyrings map[string][]byte
	// KeepTokens keeps the archive's tokens valid; see raftfsm.MergeOptions.
	KeepTokens bool
	// DryRun computes the result without changing anything.
	DryRun bool
	// Inspect, if set, receives the cluster's state before the restore, the archive's, and the result. They are too large for Result to keep.
	Inspect func(before, archive, after raftfsm.View)
}

// Result describes the outcome of a restore.
type Result struct {
	Archive     backup.Meta
	Index       uint64 // the log index at which the restored state took effect
	Incarnation uint64
	Records     backup.Records // record counts after the restore
	// GatewayTokensRefused and AdminTokensRefused count the tokens that were valid at backup time and are not valid now.
	GatewayTokensRefused, AdminTokensRefused int
	// CredentialsRevoked lists the credentials that were active in the archive but have been revoked since. CredentialsEmpty lists those
	// restored without their secret, because it could not be decrypted (see Lost) or their regions have no node. The gateway obtains those
	// secrets again where it can.
	CredentialsRevoked, CredentialsEmpty []string
	// Lost describes the archive's secrets that could not be decrypted.
	Lost []string
	// RolesLeftOut lists role assignments in the archive that were withdrawn after the backup and so are not restored.
	RolesLeftOut []string
	// Preview holds the extra findings of a dry run. It is nil for a real restore.
	Preview *Preview
}

// Compare summarizes a restore from the archive's state (before) and the state after the restore (now).
func Compare(a *backup.Archive, before, now raftfsm.View) Result {
	out := Result{Archive: a.Meta, Index: now.Index(), Records: backup.CountRecords(now), RolesLeftOut: rolesLeftOut(before, now)}
	if c, ok := now.Cluster(); ok {
		out.Incarnation = c.Incarnation
	}
	for t := range before.GatewayTokens() {
		old, _ := before.Agent(t.Agent)
		if t.RevokedIndex != 0 || old == nil || t.CreateIndex <= old.RevokedIndex {
			continue
		}
		agent, _ := now.Agent(t.Agent)
		if got, ok := now.GatewayToken(t.ID); !ok || got.RevokedIndex != 0 || agent == nil || got.CreateIndex <= agent.RevokedIndex {
			out.GatewayTokensRefused++
		}
	}
	for t := range before.AdminTokens() {
		if got, ok := now.AdminToken(t.ID); t.RevokedIndex == 0 && (!ok || got.RevokedIndex != 0) {
			out.AdminTokensRefused++
		}
	}
	for c := range before.Credentials() {
		got, ok := now.Credential(c.ID)
		if c.State != raftfsm.CredentialActive || !ok || c.IsIdentity() {
			continue
		}
		switch {
		case got.State == raftfsm.CredentialRevoked:
			out.CredentialsRevoked = append(out.CredentialsRevoked, c.ID)
		case got.State == raftfsm.CredentialEmpty:
			out.CredentialsEmpty = append(out.CredentialsEmpty, c.ID)
		}
	}
	return out
}

// rolesLeftOut lists the role assignments that the archive has and the restored state lacks.
func rolesLeftOut(archive, after raftfsm.View) (left []string) {
	look := func(role, kind string, members []string, has func(member string) bool) {
		for _, m := range members {
			if !has(m) {
				left = append(left, fmt.Sprintf("%s of %s %s", role, kind, m))
			}
		}
	}
	for a := range archive.Agents() {
		for _, role := range a.Roles {
			look(role, "agent", []string{a.Name}, func(agent string) bool { return after.HasRole(agent, role) })
		}
	}
	for r := range archive.Roles() {
		now, _ := after.Role(r.Name)
		look(r.Name, "agent", r.Agents, func(agent string) bool { return after.HasRole(agent, r.Name) })
		look(r.Name, "user", r.Users, func(user string) bool { return slices.Contains(now.Users, user) })
		look(r.Name, "group", r.Groups, func(group string) bool { return slices.Contains(now.Groups, group) })
	}
	return shortList(left)
}

// shortList sorts a list, removes duplicates and truncates it to backup.MaxListed.
func shortList(list []string) []string {
	slices.Sort(list)
	list = slices.Compact(list)
	return list[:min(len(list), backup.MaxListed)]
}
