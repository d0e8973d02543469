package raftfsm

import (
	"encoding/binary"
	"fmt"

	"github.com/hashicorp/go-memdb"
)

const (
	tableCluster                 = "cluster"
	tableAgents                  = "agents"
	tableGatewayTokens           = "gateway_tokens"
	tableAdminTokens             = "admin_tokens"
	tableUpstreams               = "upstreams"
	tableCredentials             = "credentials"
	tablePolicies                = "policies"
	tableRevocations             = "revocations"
	tableNodes                   = "nodes"
	tableJoinTokens              = "join_tokens"
	tableKeyrings                = "keyrings"
	tableRequests                = "requests"
	tableSettings                = "settings"
	tableProviders               = "identity_providers"
	tableUsers                   = "users"
	tableSessions                = "sessions"
	tableFlows                   = "flows"
	tableRegistrations           = "registrations"
	tableSecrets                 = "secrets"
	tablePendingTokenRevocations = "disposals"
	tableRoles                   = "roles"
	tableAccounts                = "accounts"
	tableGroups                  = "groups"
	tableClients                 = "clients"
	tableCodes                   = "codes"
	tableAuthorized              = "authorizations"
	tableUsed                    = "used"
	tableSigningKeys             = "signing_keys"
	tableToolsets                = "toolsets"
	tableRedactions              = "redactions"
	tableChecks                  = "checks"
	tableAuditHeads              = "audit_heads"
	tableTools                   = "tools"
	tableStops                   = "stops"
	tableACMEAccounts            = "acme_accounts"
	tableACMEOrders              = "acme_orders"
	tableStagedParts             = "staged_parts"
	tableRevisions               = "revisions"
	tableEdits                   = "edits"
	tableApprovals               = "approvals"
)

// index is a memdb indexer that avoids reflection. key returns the indexed bytes of a record.
type index[T any] struct{ key func(*T) []byte }

// FromObject implements memdb.SingleIndexer.
func (i index[T]) FromObject(raw any) (bool, []byte, error) {
	r, ok := raw.(*T)
	if !ok {
		return false, nil, fmt.Errorf("an index for records of type %T cannot index a value of type %T", (*T)(nil), raw)
	}
	return true, terminate(i.key(r)), nil
}

// FromArgs implements memdb.Indexer.
func (i index[T]) FromArgs(args ...any) ([]byte, error) {
	if len(args) != 1 {
		return nil, fmt.Errorf("index wants one argument, got %d", len(args))
	}
	switch a := args[0].(type) {
	case string:
		return terminate([]byte(a)), nil
	case []byte:
		return terminate(a), nil
	default:
		return nil, fmt.Errorf("index wants a string or bytes, got %T", a)
	}
}

// terminate appends a NUL byte, so that no key is a prefix of another.
func terminate(key []byte) []byte {
	out := make([]byte, len(key)+1)
	copy(out, key)
	return out
}

func indexKey(n uint64) []byte { return binary.BigEndian.AppendUint64(nil, n) }

func unique[T any](name string, key func(*T) []byte) *memdb.IndexSchema {
	return &memdb.IndexSchema{Name: name, Unique: true, Indexer: index[T]{key}}
}

func nonUnique[T any](name string, key func(*T) []byte) *memdb.IndexSchema {
	return &memdb.IndexSchema{Name: name, Indexer: index[T]{key}}
}

// optional returns a non-unique index that omits records whose key is empty.
func optional[T any](name string, key func(*T) []byte) *memdb.IndexSchema {
	return &memdb.IndexSchema{Name: name, AllowMissing: true, Indexer: presentIndex[T]{index[T]{key}}}
}

// presentIndex leaves out records without a key.
type presentIndex[T any] struct{ index[T] }

// FromObject implements memdb.SingleIndexer.
func (i presentIndex[T]) FromObject(raw any) (bool, []byte, error) {
	if r, ok := raw.(*T); ok && len(i.key(r)) == 0 {
		return false, nil, nil
	}
	return i.index.FromObject(raw)
}

// multiKey returns an index that lists each record under every one of its keys.
func multiKey[T any](name string, keys func(*T) []string) *memdb.IndexSchema {
	return &memdb.IndexSchema{Name: name, AllowMissing: true, Indexer: listIndex[T]{keys}}
}

// listIndex is a memdb indexer for records with several keys.
type listIndex[T any] struct{ keys func(*T) []string }

// FromObject implements memdb.MultiIndexer.
func (i listIndex[T]) FromObject(raw any) (bool, [][]byte, error) {
	r, ok := raw.(*T)
	if !ok {
		return false, nil, fmt.Errorf("index of %T was given a %T", (*T)(nil), raw)
	}
	var out [][]byte
	for _, key := range i.keys(r) {
		out = append(out, terminate([]byte(key)))
	}
	return len(out) > 0, out, nil
}

// FromArgs implements memdb.Indexer.
func (i listIndex[T]) FromArgs(args ...any) ([]byte, error) { return index[T]{}.FromArgs(args...) }

// ordered returns an index sorted by a time in Unix milliseconds. It omits records whose time is unset.
func ordered[T any](name string, time func(*T) int64) *memdb.IndexSchema {
	return &memdb.IndexSchema{Name: name, AllowMissing: true, Indexer: timeIndex[T]{time}}
}

// timeIndex is a memdb indexer that sorts records by time.
type timeIndex[T any] struct{ time func(*T) int64 }

// FromObject implements memdb.SingleIndexer.
func (i timeIndex[T]) FromObject(raw any) (bool, []byte, error) {
	r, ok := raw.(*T)
	if !ok {
		return false, nil, fmt.Errorf("index of %T was given a %T", (*T)(nil), raw)
	}
	t := i.time(r)
	return t > 0, indexKey(uint64(max(t, 0))), nil
}

// FromArgs implements memdb.Indexer.
func (i timeIndex[T]) FromArgs(args ...any) ([]byte, error) { return index[T]{}.FromArgs(args...) }

func table(name string, indexes ...*memdb.IndexSchema) *memdb.TableSchema {
	t := &memdb.TableSchema{Name: name, Indexes: map[string]*memdb.IndexSchema{}}
	for _, i := range indexes {
		t.Indexes[i.Name] = i
	}
	return t
}

func newDB() (*memdb.MemDB, error) {
	schema := &memdb.DBSchema{Tables: map[string]*memdb.TableSchema{}}
	for _, t := range []*memdb.TableSchema{
		table(tableCluster, unique("id", func(c *Cluster) []byte { return []byte(c.ID) })),
		table(tableAgents,
			unique("id", func(a *Agent) []byte { return []byte(a.Name) }),
			multiKey("client", func(a *Agent) []string { return a.Clients })),
		table(tableGatewayTokens,
			unique("id", func(t *GatewayToken) []byte { return []byte(t.ID) }),
			unique("hash", func(t *GatewayToken) []byte { return t.Hash[:] }),
			nonUnique("agent", func(t *GatewayToken) []byte { return []byte(t.Agent) }),
			optional("replaced", func(t *GatewayToken) []byte { return []byte(t.ReplacedBy) })),
		table(tableAdminTokens,
			unique("id", func(t *AdminToken) []byte { return []byte(t.ID) }),
			unique("hash", func(t *AdminToken) []byte { return t.Hash[:] })),
		table(tableUpstreams, unique("id", func(u *Upstream) []byte { return []byte(u.Name) })),
		table(tableCredentials,
			unique("id", func(c *Credential) []byte { return []byte(c.ID) }),
			nonUnique("upstream", func(c *Credential) []byte { return []byte(c.Upstream) }),
			nonUnique("subject", func(c *Credential) []byte { return []byte(c.Subject) }),
			optional("refresh", func(c *Credential) []byte { return c.RefreshHash }),
			ordered("due", func(c *Credential) int64 { return c.RefreshTime })),
		table(tablePolicies, unique("id", func(p *Policy) []byte { return []byte(p.Name) })),
		table(tableRevocations,
			unique("id", func(r *Revocation) []byte { return []byte(r.ID) }),
			// One change can delete several agents, so revocations can share a log index.
			unique("index", func(r *Revocation) []byte { return append(indexKey(r.CreateIndex), r.ID...) })),
		table(tableNodes, unique("id", func(n *Node) []byte { return []byte(n.ID) })),
		table(tableJoinTokens, unique("id", func(t *JoinToken) []byte { return []byte(t.ID) })),
		table(tableKeyrings, unique("id", func(k *Keyring) []byte { return []byte(k.Name) })),
		table(tableRequests,
			unique("id", func(r *request) []byte { return r.ID[:] }),
			unique("seq", func(r *request) []byte { return indexKey(r.Seq) })),
		table(tableSettings, unique("id", func(s *Settings) []byte { return []byte(s.Name) })),
		table(tableProviders, unique("id", func(p *IdentityProvider) []byte { return []byte(p.Name) })),
		table(tableUsers,
			unique("id", func(u *User) []byte { return []byte(u.ID) }),
			multiKey("alike", (*User).matchKeys),
			optional("barred", func(u *User) []byte { return []byte(u.BarredBy) })),
		table(tableSessions,
			unique("id", func(s *Session) []byte { return []byte(s.ID) }),
			unique("hash", func(s *Session) []byte { return s.Hash[:] }),
			nonUnique("user", func(s *Session) []byte { return []byte(s.User) }),
			optional("provider", func(s *Session) []byte { return []byte(s.Provider) })),
		table(tableFlows, unique("id", func(f *Flow) []byte { return []byte(f.ID) })),
		table(tableRegistrations, unique("id", func(r *Registration) []byte { return []byte(r.Issuer) })),
		table(tableSecrets, unique("id", func(s *Secret) []byte { return []byte(s.ID) })),
		table(tablePendingTokenRevocations,
			unique("id", func(d *PendingTokenRevocation) []byte { return []byte(d.ID) }),
			ordered("due", func(d *PendingTokenRevocation) int64 { return d.DueTime })),
		table(tableRoles, unique("id", func(r *Role) []byte { return []byte(r.Name) })),
		table(tableAccounts,
			unique("id", func(a *Account) []byte { return []byte(a.ID) }),
			unique("name", func(a *Account) []byte { return []byte(accountName(a.IdP, a.UserName)) }),
			optional("user", func(a *Account) []byte { return []byte(a.User) }),
			multiKey("alike", (*Account).matchKeys),
			multiKey("group", func(a *Account) []string { return a.Groups })),
		table(tableGroups,
			unique("id", func(g *Group) []byte { return []byte(g.ID) }),
			unique("name", func(g *Group) []byte { return []byte(UserID(g.IdP, g.Name)) })),
		table(tableClients, unique("id", func(c *Client) []byte { return []byte(c.ID) })),
		table(tableCodes, unique("id", func(c *Code) []byte { return []byte(c.ID) })),
		table(tableAuthorized,
			unique("id", func(a *Authorization) []byte { return []byte(a.ID) }),
			nonUnique("user", func(a *Authorization) []byte { return []byte(a.User) }),
			optional("client", func(a *Authorization) []byte { return []byte(a.Client) }),
			optional("provider", func(a *Authorization) []byte { return []byte(a.Session) })),
		table(tableUsed, unique("id", func(u *Used) []byte { return []byte(u.ID) })),
		table(tableSigningKeys, unique("id", func(k *SigningKey) []byte { return []byte(k.ID) })),
		table(tableToolsets, unique("id", func(r *Toolset) []byte { return []byte(r.Name) })),
		table(tableRedactions, unique("id", func(r *Redaction) []byte { return []byte(r.Name) })),
		table(tableChecks, unique("id", func(c *Check) []byte { return []byte(c.Name) })),
		table(tableAuditHeads, unique("id", func(h *AuditHead) []byte { return []byte(h.Node) })),
		table(tableTools,
			unique("id", func(t *Tool) []byte { return []byte(ToolID(t.Upstream, t.Name)) }),
			nonUnique("upstream", func(t *Tool) []byte { return []byte(t.Upstream) })),
		table(tableStops, unique("id", func(s *Stop) []byte { return []byte(s.ID) })),
		table(tableACMEAccounts, unique("id", func(a *ACMEAccount) []byte { return []byte(a.Directory) })),
		table(tableACMEOrders, unique("id", func(o *ACMEOrder) []byte { return []byte(o.Node) })),
		table(tableStagedParts, unique("id", func(p *StagedPart) []byte { return positionKey(p.Revision, p.Number) })),
		table(tableApprovals,
			unique("id", func(a *Approval) []byte { return []byte(a.ID) }),
			nonUnique("agent", func(a *Approval) []byte { return []byte(a.Agent) })),
		table(tableRevisions,
			unique("id", func(r *Revision) []byte { return []byte(r.ID) }),
			unique("order", func(r *Revision) []byte { return indexKey(r.Start) })),
		table(tableEdits,
			unique("id", func(e *Edit) []byte { return positionKey(e.Revision, e.Number) }),
			nonUnique("revision", func(e *Edit) []byte { return []byte(e.Revision) }),
			nonUnique("resource", func(e *Edit) []byte { return []byte(editedResource(e.Kind, e.Name)) })),
	} {
		schema.Tables[t.Name] = t
	}
	db, err := memdb.NewMemDB(schema)
	if err != nil {
		return nil, fmt.Errorf("create the in-memory state: %w", err)
	}
	return db, nil
}
