package lookup

import (
	"iter"
	"slices"
	"strings"
	"time"

	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/node/policy/dailycap"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// NameOfAgent is the key by which agents are paged.
func NameOfAgent(r *raftfsm.Agent) string { return r.Name }

// IsAsideByEdit reports whether an account was set aside by an edit, and not by the end of its user's access.
func IsAsideByEdit(c *raftfsm.Credential) bool { return c.Aside != nil && !c.AwaitsUser() }

// CountIf counts the wanted records.
func CountIf[T any](all iter.Seq[*T], wanted func(*T) bool) (n int) {
	for one := range all {
		if wanted(one) {
			n++
		}
	}
	return n
}

// DailyUse returns today's use of a cap, or the zero value if there is no cap.
func DailyUse(v raftfsm.View, kind raftfsm.CapKind, name string) manifest.DailyUse {
	key := raftfsm.CapKey{Kind: kind, Name: name}
	day := raftfsm.DayOf(time.Now())
	perDay := dailycap.PerDay(v, key)
	if perDay == 0 {
		return manifest.DailyUse{}
	}
	return manifest.DailyUse{Reserved: v.DailyCount(key, day).Reserved, PerDay: perDay, Resets: day.End()}
}

// isOutageNote reports whether a record only notes a failure of the token endpoint, at an upstream whose tokens all belong to accounts.
// The gateway has no credential of its own to repair there, and an account that the failure has cost is counted by itself.
func isOutageNote(c *raftfsm.Credential) bool {
	switch c.Grant {
	case raftfsm.GrantAuthorizationCode, raftfsm.GrantTokenExchange, raftfsm.GrantJWTBearerOBO, raftfsm.GrantIDJAG:
		return c.FailureReason == raftfsm.FailureUnreachable || c.FailureReason == raftfsm.FailureAnswer
	}
	return false
}

// RepairedBy returns NeedsUser or NeedsOperator if the credential needs repair, and "" otherwise. A revoked account needs none,
// because the revocation was deliberate.
func RepairedBy(c *raftfsm.Credential, now int64) string {
	lost := c.State == raftfsm.CredentialEnded || c.State == raftfsm.CredentialUncertain
	expired := c.ExpireTime != 0 && c.ExpireTime <= now && len(c.RefreshHash) == 0
	if c.IsSharedAccount() {
		if lost || (expired && c.State == raftfsm.CredentialActive) {
			return wire.NeedsOperator
		}
		return ""
	}
	if strings.HasPrefix(c.Subject, raftfsm.UserSubject("")) {
		isExpiredAccount := expired && c.State == raftfsm.CredentialActive && c.Grant == raftfsm.GrantAuthorizationCode && !c.IsIdentity()
		if lost || c.IsRejected() || isExpiredAccount {
			return wire.NeedsUser
		}
		return ""
	}
	if isOutageNote(c) {
		return ""
	}
	if lost || c.FailureReason != "" || c.State == raftfsm.CredentialRevoked {
		return wire.NeedsOperator
	}
	return ""
}

// MainGroupNames names each group once, in order. A user's facts list a SCIM group under both its display name and its external id.
func MainGroupNames(v raftfsm.View, groups []string) []string {
	names := make([]string, len(groups))
	for i, group := range groups {
		names[i] = MainGroupName(v, group)
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// MainGroupName is MainGroupNames for one group.
func MainGroupName(v raftfsm.View, group string) string {
	idp, name, _ := strings.Cut(group, "#")
	if g, ok := v.GroupByExternalID(idp, name); ok {
		return idp + "#" + v.GroupNames(g)[0]
	}
	return group
}
