package raftfsm

import (
	"iter"
	"slices"

	"github.com/sallyport-gateway/sallyport/raftfsm/internal/store"
)

// Role is a named set of agents, groups and users that policies can refer to. An agent can also be given a role through Agent.Roles.
type Role struct {
	Meta   `cbor:"1,keyasint" team:"free"`
	Name   string            `cbor:"2,keyasint" team:"own:role"`
	Labels map[string]string `cbor:"3,keyasint,omitempty" team:"label"`
	Agents []string          `cbor:"4,keyasint,omitempty" team:"caller:agent"`
	Groups []string          `cbor:"5,keyasint,omitempty" team:"caller:group"` // IDP#NAME
	Users  []string          `cbor:"6,keyasint,omitempty" team:"caller:user"`  // User.ID
	// Protected means that only the admin roles security and owner may assign the role, or act as an agent or user that has it.
	Protected bool `cbor:"7,keyasint,omitempty"`
	// WebhookGeneration is the generation of the URL to which the role's requests for approval are announced, or 0 if it has none. The URL
	// is stored as the Secret RoleWebhookSecret.
	WebhookGeneration uint64 `cbor:"30,keyasint,omitempty" since:"10"`
	// Description is free text for administrators.
	Description string `cbor:"60,keyasint,omitempty" team:"free"`
}

// RoleWebhookSecret is the id of the URL to which a role's requests for approval are announced.
func RoleWebhookSecret(role string) string { return "webhook/role/" + role }

// PutRole creates or replaces a role. Webhook is the sealed URL, and is set only for a new WebhookGeneration.
type PutRole struct {
	Time    int64  `cbor:"1,keyasint"`
	Role    Role   `cbor:"2,keyasint"`
	Expect  Expect `cbor:"3,keyasint,omitempty"`
	Webhook []byte `cbor:"4,keyasint,omitempty" since:"10"`
}

// DeleteRole removes a role.
type DeleteRole struct {
	Name string `cbor:"1,keyasint"`
}

func (c *PutRole) apply(tx *txn) (any, error) {
	var generation uint64
	if old, ok := store.Get(tx.db, tableRoles, c.Role.Name); ok {
		generation = old.WebhookGeneration
	}
	if err := updateSecret(tx, RoleWebhookSecret(c.Role.Name), generation, c.Role.WebhookGeneration, c.Webhook); err != nil {
		return nil, err
	}
	return nil, replace(tx, tableRoles, c.Role.Name, &c.Role, func(r *Role) *Meta { return &r.Meta }, c.Time, c.Expect)
}

func (c *DeleteRole) apply(tx *txn) (any, error) {
	deleteSecret(tx, RoleWebhookSecret(c.Name))
	return nil, removeNamed(tx, tableRoles, c.Name)
}

// Role finds a role by name.
func (v View) Role(name string) (*Role, bool) { return store.Get(v.db, tableRoles, name) }

// Roles lists all roles by name.
func (v View) Roles() iter.Seq[*Role] { return store.All(v.db, tableRoles) }

// WatchRoles fires when any role changes.
func (v View) WatchRoles() Watch { return watchTable(v, tableRoles) }

// roles restores the roles. If the archive is from this cluster, a member that has lost a role since the backup does not regain it,
// however it was lost. The exception is a deleted agent, whose own role list no longer exists. It is restored with the roles in its
// archived record but without access, and the operator who issues its next token sees those roles.
func (m *merge) roles() error {
	for r := range m.archive.Roles() {
		if _, err := m.secret(RoleWebhookSecret(r.Name), r.WebhookGeneration); err != nil { // the leader reports a lost URL
			return err
		}
		next := *r
		next.Meta = m.restored(r.Meta)
		if m.sameCluster {
			now, known := m.current.Role(r.Name)
			if !known {
				now = new(Role)
			}
			next.Agents = filter(r.Agents, func(agent string) bool {
				return m.current.HasRole(agent, r.Name) || (!known && m.agentDeleted(agent))
			})
			next.Users = filter(r.Users, func(user string) bool { return slices.Contains(now.Users, user) })
			next.Groups = filter(r.Groups, func(group string) bool { return slices.Contains(now.Groups, group) })
		}
		put(m.tx, tableRoles, &next)
	}
	return nil
}

// rolesOf returns the roles in an archived agent's record that the agent keeps after the restore.
func (m *merge) rolesOf(a *Agent) []string {
	if !m.sameCluster || m.agentDeleted(a.Name) {
		return a.Roles
	}
	return filter(a.Roles, func(role string) bool { return m.current.HasRole(a.Name, role) })
}

// HasRole reports whether an agent has a role, through either Agent.Roles or Role.Agents.
func (v View) HasRole(agent, role string) bool {
	if a, ok := v.Agent(agent); ok && slices.Contains(a.Roles, role) {
		return true
	}
	r, ok := v.Role(role)
	return ok && slices.Contains(r.Agents, agent)
}

// filter returns a new slice with the elements for which wanted returns true.
func filter(list []string, wanted func(string) bool) []string {
	return slices.DeleteFunc(slices.Clone(list), func(s string) bool { return !wanted(s) })
}
