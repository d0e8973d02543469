package raftfsm

import (
	"iter"
	"reflect"

	"github.com/sallyport-gateway/sallyport/raftfsm/internal/store"
)

// The numbers of the tables are part of a snapshot's format, and are never reused.
var (
	tableCluster                 = store.NewTable(1, "cluster", func(c *Cluster) string { return c.ID })
	tableAgents                  = store.NewTable(2, "agents", func(a *Agent) string { return a.Name })
	tableGatewayTokens           = store.NewTable(3, "gateway_tokens", func(t *GatewayToken) string { return t.ID })
	tableAdminTokens             = store.NewTable(4, "admin_tokens", func(t *AdminToken) string { return t.ID })
	tableUpstreams               = store.NewTable(5, "upstreams", func(u *Upstream) string { return u.Name })
	tableCredentials             = store.NewTable(6, "credentials", func(c *Credential) string { return c.ID })
	tablePolicies                = store.NewTable(7, "policies", func(p *Policy) string { return p.Name })
	tableRevocations             = store.NewTable(8, "revocations", func(r *Revocation) string { return r.ID })
	tableNodes                   = store.NewTable(9, "nodes", func(n *Node) string { return n.ID })
	tableJoinTokens              = store.NewTable(10, "join_tokens", func(t *JoinToken) string { return t.ID })
	tableKeyrings                = store.NewTable(11, "keyrings", func(k *Keyring) string { return k.Name })
	tableRequests                = store.NewTable(12, "requests", func(r *request) string { return string(r.ID[:]) })
	tableSettings                = store.NewTable(13, "settings", func(s *Settings) string { return s.Name })
	tableProviders               = store.NewTable(14, "identity_providers", func(p *IdentityProvider) string { return p.Name })
	tableUsers                   = store.NewTable(15, "users", func(u *User) string { return u.ID })
	tableSessions                = store.NewTable(16, "sessions", func(s *Session) string { return s.ID })
	tableFlows                   = store.NewTable(17, "flows", func(f *Flow) string { return f.ID })
	tableRegistrations           = store.NewTable(18, "registrations", func(r *Registration) string { return r.Issuer })
	tableSecrets                 = store.NewTable(19, "secrets", func(s *Secret) string { return s.ID })
	tablePendingTokenRevocations = store.NewTable(20, "disposals", func(d *PendingTokenRevocation) string { return d.ID })
	tableRoles                   = store.NewTable(21, "roles", func(r *Role) string { return r.Name })
	tableSCIMUsers               = store.NewTable(22, "accounts", func(a *SCIMUser) string { return a.ID })
	tableGroups                  = store.NewTable(23, "groups", func(g *Group) string { return g.ID })
	tableClients                 = store.NewTable(24, "clients", func(c *Client) string { return c.ID })
	tableCodes                   = store.NewTable(25, "codes", func(c *Code) string { return c.ID })
	tableAuthorized              = store.NewTable(26, "authorizations", func(a *Authorization) string { return a.ID })
	tableUsed                    = store.NewTable(27, "used", func(u *Used) string { return u.ID })
	tableSigningKeys             = store.NewTable(28, "signing_keys", func(k *SigningKey) string { return k.ID })
	tableRedactions              = store.NewTable(29, "redactions", func(r *Redaction) string { return r.Name })
	tableAuditHeads              = store.NewTable(30, "audit_heads", (*AuditHead).id)
	tableTools                   = store.NewTable(31, "tools", (*Tool).id)
	tableStops                   = store.NewTable(32, "stops", func(s *Stop) string { return s.ID })
	tableToolsets                = store.NewTable(33, "toolsets", func(r *Toolset) string { return r.Name })
	tableACMEAccounts            = store.NewTable(34, "acme_accounts", func(a *ACMEAccount) string { return a.Directory })
	tableACMEOrders              = store.NewTable(35, "acme_orders", func(o *ACMEOrder) string { return o.Node })
	tableStagedParts             = store.NewTable(36, "staged_parts", (*StagedPart).id)
	tableRevisions               = store.NewTable(37, "revisions", func(r *Revision) string { return r.ID })
	tableEdits                   = store.NewTable(38, "edits", (*Edit).id)
	tableChecks                  = store.NewTable(39, "checks", func(c *Check) string { return c.Name })
	tableApprovals               = store.NewTable(40, "approvals", func(a *Approval) string { return a.ID })
	tableTeams                   = store.NewTable(41, "teams", func(t *Team) string { return t.Name })
	tableDailyCounts             = store.NewTable(42, "daily_counts", (*DailyCount).id)
	tableBackupKeys              = store.NewTable(50, "backup_keys", func(k *BackupKey) string { return k.Node })
	tableLastBackup              = store.NewTable(51, "last_backup", func(*LastBackup) string { return soleRecord })
	tableStalenessBounds         = store.NewTable(86, "staleness_bounds", func(b *StalenessBound) string { return b.Node })
	tableBlocksAside             = store.NewTable(91, "blocks_aside", func(b *BlockAside) string { return b.ID })
	tableDeletedNames            = store.NewTable(93, "deleted_names", func(n *DeletedName) string { return n.ID })
	tableDormant                 = store.NewTable(96, "dormant", (*dormantRecord).id)
	tableRetiredClients          = store.NewTable(98, "retired_clients", (*RetiredClient).id)
	tableLevel                   = store.NewTable(100, "level", func(*levelInUse) string { return soleRecord })
	tableHistory                 = store.NewTable(101, "history", func(*hashedHistory) string { return soleRecord })
	tablePins                    = store.NewTable(102, "pins", func(p *Pin) string { return p.Upstream })
	tableAnnounced               = store.NewTable(103, "announced", func(*Announced) string { return soleRecord })
	tableCallMarks               = store.NewTable(104, "call_marks", (*CallMarks).id)
	tableServerSessions          = store.NewTable(105, "server_sessions", func(s *ServerSession) string { return s.ID })
	tableSubmissions             = store.NewTable(106, "submissions", (*Submission).id)
	tableRefreshFailures         = store.NewTable(120, "refresh_failures", func(r *RefreshFailure) string { return r.Upstream })
)

// tables lists every table, in the order of a snapshot.
var tables = []table{
	{Schema: tableCluster.Schema},
	resource(tableAgents.Schema,
		func(c *PutAgent) string { return c.Agent.Name }, func(c *DeleteAgent) string { return c.Name }),
	{Schema: tableGatewayTokens.Schema},
	{Schema: tableAdminTokens.Schema},
	resource(tableUpstreams.Schema,
		func(c *PutUpstream) string { return c.Upstream.Name }, func(c *DeleteUpstream) string { return c.Name }),
	{Schema: tableCredentials.Schema},
	resource(tablePolicies.Schema,
		func(c *PutPolicy) string { return c.Policy.Name }, func(c *DeletePolicy) string { return c.Name }),
	{Schema: tableRevocations.Schema},
	{Schema: tableNodes.Schema},
	{Schema: tableJoinTokens.Schema},
	{Schema: tableKeyrings.Schema},
	{Schema: tableRequests.Schema},
	resource(tableSettings.Schema,
		func(c *PutSettings) string { return c.Settings.Name }, func(c *DeleteSettings) string { return c.Name }),
	resource(tableProviders.Schema,
		func(c *PutIdentityProvider) string { return c.Provider.Name }, func(c *DeleteIdentityProvider) string { return c.Name }),
	{Schema: tableUsers.Schema},
	{Schema: tableSessions.Schema},
	{Schema: tableFlows.Schema},
	{Schema: tableRegistrations.Schema},
	{Schema: tableSecrets.Schema},
	{Schema: tablePendingTokenRevocations.Schema},
	resource(tableRoles.Schema,
		func(c *PutRole) string { return c.Role.Name }, func(c *DeleteRole) string { return c.Name }),
	{Schema: tableSCIMUsers.Schema},
	{Schema: tableGroups.Schema},
	{Schema: tableClients.Schema},
	{Schema: tableCodes.Schema},
	{Schema: tableAuthorized.Schema},
	{Schema: tableUsed.Schema},
	{Schema: tableSigningKeys.Schema},
	resource(tableRedactions.Schema,
		func(c *PutRedaction) string { return c.Redaction.Name }, func(c *DeleteRedaction) string { return c.Name }),
	{Schema: tableAuditHeads.Schema},
	{Schema: tableTools.Schema},
	{Schema: tableStops.Schema},
	resource(tableToolsets.Schema,
		func(c *PutToolset) string { return c.Toolset.Name }, func(c *DeleteToolset) string { return c.Name }),
	{Schema: tableACMEAccounts.Schema},
	{Schema: tableACMEOrders.Schema},
	{Schema: tableStagedParts.Schema},
	{Schema: tableRevisions.Schema},
	{Schema: tableEdits.Schema},
	resource(tableChecks.Schema,
		func(c *PutCheck) string { return c.Check.Name }, func(c *DeleteCheck) string { return c.Name }),
	{Schema: tableApprovals.Schema},
	resource(tableTeams.Schema,
		func(c *PutTeam) string { return c.Team.Name }, func(c *DeleteTeam) string { return c.Name }),
	{Schema: tableDailyCounts.Schema},
	{Schema: tableBackupKeys.Schema},
	{Schema: tableLastBackup.Schema},
	{Schema: tableStalenessBounds.Schema},
	{Schema: tableBlocksAside.Schema},
	{Schema: tableDeletedNames.Schema},
	{Schema: tableDormant.Schema},
	{Schema: tableRetiredClients.Schema},
	{Schema: tableLevel.Schema},
	{Schema: tableHistory.Schema},
	{Schema: tablePins.Schema},
	{Schema: tableAnnounced.Schema},
	{Schema: tableCallMarks.Schema},
	{Schema: tableServerSessions.Schema},
	{Schema: tableSubmissions.Schema},
	{Schema: tableRefreshFailures.Schema},
}

// table describes one kind of record.
type table struct {
	*store.Schema
	// target is set for the kinds that administrators declare. It names the record that a put or delete command of this table writes.
	target func(Command) (name string, ok bool)
}

// resource describes the table of a kind that administrators declare, with the names in its put and delete commands.
func resource[P, D Command](s *store.Schema, put func(P) string, remove func(D) string) table {
	return table{Schema: s, target: func(c Command) (string, bool) {
		switch c := c.(type) {
		case P:
			return put(c), true
		case D:
			return remove(c), true
		}
		return "", false
	}}
}

// newDB returns empty, writable tables.
func newDB() *store.DB {
	var schemas []*store.Schema
	for _, t := range tables {
		schemas = append(schemas, t.Schema)
	}
	return store.New(schemas...)
}

// tableOf returns the table that holds the records of type T.
func tableOf[T any]() store.Table[T] { return store.Table[T]{Schema: schemaOf(reflect.TypeFor[T]())} }

func schemaOf(record reflect.Type) *store.Schema {
	for _, t := range tables {
		if t.Type == record {
			return t.Schema
		}
	}
	panic("raftfsm: no table holds records of type " + record.String())
}

// Find finds a record by its name or id, for code that handles records of any type.
func Find[T any](v View, id string) (*T, bool) { return store.Get(v.db, tableOf[T](), id) }

// All lists the records of a type by their name or id.
func All[T any](v View) iter.Seq[*T] { return store.All(v.db, tableOf[T]()) }

// From lists the records of a type whose name or id is not below the given one.
func From[T any](v View, id string) iter.Seq[*T] { return store.From(v.db, tableOf[T](), id) }

// Count returns the number of records of a type, in constant time.
func Count[T any](v View) int { return store.Len(v.db, tableOf[T]()) }
