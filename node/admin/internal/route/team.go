package route

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/danielgtaylor/huma/v2"

	"github.com/sallyport-gateway/sallyport/api/auditrecord"
	"github.com/sallyport-gateway/sallyport/api/manifest"
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/node/audit"
	"github.com/sallyport-gateway/sallyport/node/identity/admins"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// CheckAuditSearch refuses a team every search that is not limited to the calls of one of its upstreams or agents.
func (p Principal) CheckAuditSearch(v raftfsm.View, f audit.Filter) error {
	switch t := p.TeamIn(v); {
	case t == nil:
	case !manifest.Owns(t, manifest.KindUpstream, f.Upstream) && !manifest.Owns(t, manifest.KindAgent, f.Agent):
		return huma.Error403Forbidden("team " + t.Name + " reads only its own calls: name one of its servers or agents")
	case f.Kind != "" && !IsAboutCall(auditrecord.Kind(f.Kind)):
		return huma.Error403Forbidden("a team reads only records of the kinds use and outcome: use a token of the role auditor")
	}
	return nil
}

// IsAboutCall reports whether records of a kind describe calls, which are all that teams may read.
func IsAboutCall(k auditrecord.Kind) bool {
	return k == auditrecord.KindUse || k == auditrecord.KindOutcome
}

// MayReadRefusals reports whether the caller may see audit.Record.Refusal, which can quote arguments or another team's server.
func (p Principal) MayReadRefusals() bool { return p.May(Auditors) }

// VisibleRecord returns what the caller may see of an audit record. A team sees neither arguments nor their digest, which confirms a guess.
func (p Principal) VisibleRecord(r audit.Record) (_ audit.Record, isVisible bool) {
	if !p.MayReadRefusals() {
		r.Refusal = ""
		r.After = ""
		r.Arguments = nil
		r.Result = nil
		r.Masked = false
	}
	if p.Role != wire.RoleTeam {
		return r, true
	}
	r.ArgumentsSHA256 = auditrecord.Digest{}
	r.Chain = "" // the chain hash covers the arguments too
	return r, IsAboutCall(r.Kind)
}

// MaySeeRevocation keeps the revocations of people from teams, because they say who has left or was suspended, and why.
func (p Principal) MaySeeRevocation(kind raftfsm.SubjectKind) bool {
	return p.Role != wire.RoleTeam || (kind != raftfsm.RevokeUser && kind != raftfsm.RevokeSession)
}

// MaySeeCredential reports whether the caller may see a credential. Teams see no sign-ins, and no accounts that are set aside until their
// user returns, because both would reveal whose access has ended.
func (p Principal) MaySeeCredential(c *raftfsm.Credential) bool {
	return p.Role != wire.RoleTeam || (!c.IsIdentity() && !c.AwaitsUser())
}

// checkTeamToken returns why a token of the role team has no effect at the moment, or nil.
func (s *Server) checkTeamToken(t *raftfsm.AdminToken) error {
	v := s.Store.Read()
	if team, ok := v.Team(t.Team); !ok || team.CreateIndex > t.CreateIndex { // a restore can remove a team without revoking its tokens
		return fmt.Errorf("the team %s of this token was deleted: ask an owner for a new token", t.Team)
	}
	if t.User == "" || slices.Contains(admins.TeamsOf(v, t.User, s.Clock()), t.Team) {
		return nil
	}
	if role, _ := admins.RoleOf(v, t.User, s.Clock()); wire.Role(role) == wire.RoleOwner {
		return nil
	}
	return fmt.Errorf("%s is no longer known as a member of team %s: sign in again, or ask an owner to check its spec.admins", t.User, t.Team)
}

// TeamIn returns the caller's team, or nil if the caller has another role. A team that has just been deleted owns nothing.
func (p Principal) TeamIn(v raftfsm.View) *raftfsm.Team {
	if p.Role != wire.RoleTeam {
		return nil
	}
	if t, ok := v.Team(p.Team); ok {
		return t
	}
	return &raftfsm.Team{Name: p.Team}
}

// RequireOwn refuses a team a name that is not its own. Call it before planning, which would tell whether a guessed secret is right.
func (s *Server) RequireOwn(ctx context.Context, k manifest.Kind, name string) error {
	if t := Caller(ctx).TeamIn(s.Store.Read()); t != nil && !manifest.Owns(t, k, name) {
		return ErrNotOwned(t, wire.ResourceName{Kind: k, Name: name})
	}
	return nil
}

// ErrNotOwned refuses a team a name that is not its own.
func ErrNotOwned(t *raftfsm.Team, name wire.ResourceName) error {
	return huma.Error403Forbidden(fmt.Sprintf("team %s does not own %s: `sallyport get team %[1]s` shows its names", t.Name, name))
}

// RequireOwnCredential is RequireOwn for the upstream of a credential.
func (s *Server) RequireOwnCredential(ctx context.Context, id string) error {
	upstream, _, _ := strings.Cut(id, ":")
	return s.RequireOwn(ctx, manifest.KindUpstream, upstream)
}
