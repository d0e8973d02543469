package manifest

import (
	"strings"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// Admins grants admin roles to users (user:SUBJECT), groups (group:ID) and CI jobs (workload:CLAIM=VALUE&CLAIM=VALUE). Each gets the
// highest role that matches.
type Admins struct {
	// Owner lists the users, groups and jobs that may do everything.
	Owner []string `json:"owner,omitempty" maxItems:"1024" nullable:"false"`
	// Security lists the users, groups and jobs that manage policies, roles, redactions and checks. They also have `operator` rights and
	// may read the audit log.
	Security []string `json:"security,omitempty" maxItems:"1024" nullable:"false"`
	// Operator lists the users, groups and jobs that manage agents, servers and gateway tokens.
	Operator []string `json:"operator,omitempty" maxItems:"1024" nullable:"false"`
	// Viewer lists the users, groups and jobs that may read resources and status.
	Viewer []string `json:"viewer,omitempty" maxItems:"1024" nullable:"false"`
	// Auditor lists the users, groups and jobs that may read resources, status, the audit log and group memberships.
	Auditor []string `json:"auditor,omitempty" maxItems:"1024" nullable:"false"`
}

// record converts a to its stored form. It returns nil if no role is granted.
func (a Admins) record() *raftfsm.Admins {
	r := raftfsm.Admins(a)
	if len(r.Entries()) == 0 {
		return nil
	}
	return &r
}

// EachRole calls visit with the entries of each role, the highest first.
func (a Admins) EachRole(visit func(role string, entries []string)) {
	visit("owner", a.Owner)
	visit("security", a.Security)
	visit("operator", a.Operator)
	visit("auditor", a.Auditor)
	visit("viewer", a.Viewer)
}

func (s *IdentityProviderSpec) validateAdmins(p *Problems) {
	s.Admins.EachRole(func(role string, entries []string) {
		checkNames("/spec/admins/"+role, entries, p, func(entry string) string { return s.adminProblem(role, entry) })
	})
	if s.Admins.record().HasPeople() && (s.ClientID == "" || !s.JWKS.IsZero()) {
		p.add("/spec/admins", "needs an identity provider at which users sign in: set spec.clientID and remove spec.jwks")
	}
}

// adminProblem returns what is wrong with an entry of spec.admins, or "".
func (s *IdentityProviderSpec) adminProblem(role, entry string) string {
	prefix, id, _ := strings.Cut(entry, ":")
	switch prefix += ":"; {
	case prefix == raftfsm.AdminWorkload:
		return s.workloadAdminProblem(role, entry)
	case id == "" || (prefix != raftfsm.AdminUser && prefix != raftfsm.AdminGroup):
		return "is neither a user nor a group nor a workload: write user:SUBJECT, group:ID or workload:CLAIM=VALUE&CLAIM=VALUE"
	case prefix == raftfsm.AdminGroup && s.Claims.Groups == "" && !s.Provisioning.Token.Given():
		return "is a group, but the identity provider reports no groups: set spec.claims.groups or spec.provisioning"
	}
	return ""
}
