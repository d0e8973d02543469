package manifest

import (
	"fmt"
	"strings"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// Role is a named set of agents, groups and users that policies can refer to.
type Role struct {
	Envelope
	Spec RoleSpec `json:"spec,omitzero"`
}

// RoleSpec lists the members of a role. An agent can also be given the role in its own spec.roles.
type RoleSpec struct {
	// Agents are the agents that have the role.
	Agents []string `json:"agents,omitempty" maxItems:"1024" nullable:"false"`
	// Groups are the groups that have the role, as IDP#NAME.
	Groups []string `json:"groups,omitempty" maxItems:"1024" nullable:"false"`
	// Users are the users that have the role, as IDP#SUB.
	Users []string `json:"users,omitempty" maxItems:"1024" nullable:"false"`
	// Protected lets only `security` and `owner` admins grant this role or issue tokens for its members.
	Protected bool `json:"protected,omitzero"`
	// ApprovalWebhook is the URL that is notified when a call needs this role's approval. It overrides the Cluster's `approvalWebhook`.
	ApprovalWebhook Secret `json:"approvalWebhook,omitzero"`
}

const maxNameLength = 320

func (r *Role) secrets() map[string]value {
	return map[string]value{"/spec/approvalWebhook": &r.Spec.ApprovalWebhook}
}

// Warnings describes a secret that is probably a mistake.
func (r *Role) Warnings() []string { return variableWarnings(r) }

// Validate implements Resource.
func (r *Role) Validate() Problems {
	var p Problems
	r.validate(KindRole, r.Spec, &p)
	checkNames("/spec/agents", r.Spec.Agents, &p, agentNameProblem)
	checkNames("/spec/groups", r.Spec.Groups, &p, qualifiedNameProblem)
	checkNames("/spec/users", r.Spec.Users, &p, qualifiedNameProblem)
	checkWebhook("/spec/approvalWebhook", r.Spec.ApprovalWebhook, &p)
	return p
}

func agentNameProblem(name string) string {
	if !agentName.MatchString(name) {
		return "is not a valid agent name"
	}
	return ""
}

func qualifiedNameProblem(name string) string {
	idp, rest, ok := strings.Cut(name, "#")
	if !ok || rest == "" || !agentName.MatchString(idp) {
		return "does not name an identity provider: write IDENTITY-PROVIDER#NAME, such as corp#support"
	}
	return ""
}

func checkNames(at string, names []string, p *Problems, problem func(string) string) {
	seen := map[string]bool{}
	for i, name := range names {
		where := fmt.Sprintf("%s/%d", at, i)
		if text := problem(name); text != "" {
			p.add(where, "%q %s", name, text)
		}
		if len(name) > maxNameLength || !printable(name) {
			p.add(where, "must be at most %d printable characters", maxNameLength)
		}
		if seen[name] {
			p.add(where, "%q is listed twice", name)
		}
		seen[name] = true
	}
}

// Record converts the document to its stored form, without timestamps.
func (r *Role) Record() raftfsm.Role {
	return raftfsm.Role{
		Name: r.Metadata.Name, Labels: r.Metadata.Labels, Description: r.Metadata.Description,
		Agents: r.Spec.Agents, Groups: r.Spec.Groups, Users: r.Spec.Users, Protected: r.Spec.Protected,
	}
}

// RoleOf converts a stored role to a document.
func RoleOf(r *raftfsm.Role) *Role {
	role := &Role{
		Envelope: envelope(KindRole, r.Name, r.Description, r.Labels, r.Meta),
		Spec:     RoleSpec{Agents: r.Agents, Groups: r.Groups, Users: r.Users, Protected: r.Protected},
	}
	if r.WebhookGeneration != 0 {
		role.Spec.ApprovalWebhook = StoredSecret()
	}
	return role
}
