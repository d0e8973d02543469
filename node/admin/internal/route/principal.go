package route

import (
	"cmp"
	"context"
	"fmt"

	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/node/audit"
	"github.com/sallyport-gateway/sallyport/node/identity/person"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// MaySeeUsers reports whether the caller may see users' groups and what users may use.
func MaySeeUsers(ctx context.Context) bool { return Caller(ctx).May(Auditors) }

// Principal is the authenticated caller: the holder of an admin token, or a caller on the local socket.
type Principal struct {
	TokenID   string
	tokenName string
	Local     string
	Role      wire.Role
	Team      string // set for the role team
	Address   string // the client's address, as reported by the node that received the request
	// User is the user that the token belongs to. checked is a Raft index at which that user was verified to have access.
	User    string
	Checked uint64
	// Session is the user's session at the identity provider. It is set while a sign-in is exchanged for an admin token, so that a logout at
	// the provider revokes that token.
	Session string
	// SignIn is the id of the browser session that confirmed the sign-in from which the caller's token came.
	SignIn string
	// Workload is set if the token was traded for that of a CI job or another workload. WorkloadIssuer is set during that trade.
	Workload       *person.Workload
	WorkloadIssuer string
	// Suspended is true if the token is valid, but its user or workload has no admin role at the moment.
	Suspended bool
	// Audits is true for a signed-in operator who is also an auditor, since neither role includes the other.
	Audits bool
	// ByHand says that the request has wire.HeaderByHand.
	ByHand bool
}

// May reports whether the caller may use operations with this rule.
func (p Principal) May(c Access) bool {
	return c.Permits(p.Role) || (p.Audits && c.Permits(wire.RoleAuditor))
}

func (p Principal) String() string {
	if p.Local != "" {
		return p.Local
	}
	if p.User != "" || p.Workload != nil {
		return fmt.Sprintf("%s with admin token %s (%s)", p.By(), p.TokenID, wire.RoleText(p.Role, p.Team))
	}
	return fmt.Sprintf("admin token %s (%s)", p.TokenID, wire.RoleText(p.Role, p.Team))
}

// IssuingUser returns the user whom a token that the caller issues is to name, or "".
func (p Principal) IssuingUser(v raftfsm.View) string {
	if !v.Has(raftfsm.FeatureTokenIssuers) {
		return ""
	}
	return p.User
}

// By returns the caller's name for the audit log. It omits the token id, which has its own field there.
func (p Principal) By() string {
	if p.User != "" {
		return "user " + p.User
	}
	if p.Workload != nil {
		return "workload " + p.Workload.ID()
	}
	return cmp.Or(p.Local, p.tokenName)
}

// Short returns the caller's name for log lines.
func (p Principal) Short() string {
	if p.User == "" && p.Local == "" && p.Workload == nil {
		return p.TokenID
	}
	return p.By()
}

// AuditRecord returns a record with the fields that name the caller.
func (p Principal) AuditRecord() audit.Record {
	return audit.Record{
		Token: p.TokenID, By: p.By(), User: p.User, Workload: p.Workload.ID(), Claims: p.Workload.Claims(), Address: p.Address,
	}
}

type principalKey struct{}

// WithCaller returns a context in which who is the caller.
func WithCaller(ctx context.Context, who Principal) context.Context {
	return context.WithValue(ctx, principalKey{}, who)
}

// Caller returns the principal that authenticate stored in ctx.
func Caller(ctx context.Context) Principal {
	p, _ := ctx.Value(principalKey{}).(Principal)
	return p
}
