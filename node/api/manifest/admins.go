package manifest

import (
	"strings"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// Admins grants admin roles to users (user:SUBJECT) and groups (group:ID). A user gets the highest role that matches.
type Admins struct {
	// Owner lists the users and groups that may do everything.
	Owner []string `json:"owner,omitempty" maxItems:"1024" nullable:"false"`
	// Security lists the users and groups that manage policies, roles, redactions and checks. They also have `operator` rights and may read
	// the audit log.
	Security []string `json:"security,omitempty" maxItems:"1024" nullable:"false"`
	// Operator lists the users and groups that manage agents, servers and gateway tokens.
	Operator []string `json:"operator,omitempty" maxItems:"1024" nullable:"false"`
	// Viewer lists the users and groups that may read resources and status.
	Viewer []string `json:"viewer,omitempty" maxItems:"1024" nullable:"false"`
	// Auditor lists the users and groups that may read resources, status, the audit log and group memberships.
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

func (s *IdentityProviderSpec) validateAdmins(p *Problems) {
	check := func(entry string) string {
		prefix, id, _ := strings.Cut(entry, ":")
		switch prefix += ":"; {
		case id == "" || (prefix != raftfsm.AdminUser && prefix != raftfsm.AdminGroup):
			return "is neither a user nor a group: write user:SUBJECT or group:ID"
		case prefix == raftfsm.AdminGroup && s.Claims.Groups == "" && !s.Provisioning.Token.Given():
			return "is a group, but the identity provider reports no groups: set spec.claims.groups or spec.provisioning"
		}
		return ""
	}
	checkNames("/spec/admins/owner", s.Admins.Owner, p, check)
	checkNames("/spec/admins/security", s.Admins.Security, p, check)
	checkNames("/spec/admins/operator", s.Admins.Operator, p, check)
	checkNames("/spec/admins/auditor", s.Admins.Auditor, p, check)
	checkNames("/spec/admins/viewer", s.Admins.Viewer, p, check)
	if s.Admins.record() != nil && (s.ClientID == "" || !s.JWKS.IsZero()) {
		p.add("/spec/admins", "needs an identity provider at which users sign in: set spec.clientID and remove spec.jwks")
	}
}
