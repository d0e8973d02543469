package raftfsm

import (
	"bytes"
	"cmp"
	"fmt"
	"iter"
	"maps"
	"slices"

	"github.com/sallyport-gateway/sallyport/raftfsm/internal/store"
)

// NodeRole is the role of a node in its cluster.
type NodeRole string

// The roles of nodes.
const (
	RoleVoter NodeRole = "voter"
	RoleEdge  NodeRole = "edge" // a Raft non-voter: reads locally, forwards writes
)

// Node is a member of the cluster. A node that was removed keeps its record, because ids are never used again.
type Node struct {
	Meta   `cbor:"1,keyasint"`
	ID     string   `cbor:"2,keyasint"`
	Role   NodeRole `cbor:"3,keyasint"`
	Region string   `cbor:"4,keyasint"`
	// ClusterAddr and GossipAddr are the host:port addresses for other nodes. URL is the address for clients.
	ClusterAddr string `cbor:"5,keyasint"`
	GossipAddr  string `cbor:"6,keyasint,omitempty"`
	URL         string `cbor:"7,keyasint"`
	// KeyHash is the SHA-256 of the SubjectPublicKeyInfo of the node's TLS key. It identifies a voter even if its certificate has expired.
	KeyHash [32]byte `cbor:"8,keyasint"`
	// WrapKey is the HPKE public key (RFC 9180) to which keyrings are wrapped for this node.
	WrapKey []byte `cbor:"9,keyasint"`
	// CertRole, CertExpire (Unix milliseconds) and CAGeneration describe the latest certificate issued to the node.
	CertRole     NodeRole `cbor:"10,keyasint,omitempty"`
	CertExpire   int64    `cbor:"11,keyasint,omitempty"`
	CAGeneration uint64   `cbor:"12,keyasint,omitempty"`
	// Signature is the cluster CA's signature over the node details that clients receive. SignedIndex is the version that was signed.
	Signature   []byte `cbor:"13,keyasint,omitempty"`
	SignedIndex uint64 `cbor:"14,keyasint,omitempty"`
	// Version and Level are the binary version and the highest command level that the node last reported.
	Version string `cbor:"15,keyasint,omitempty"`
	Level   uint16 `cbor:"16,keyasint,omitempty"`
	// RemovedIndex is the log index at which the node was removed, or 0 for a member.
	RemovedIndex uint64 `cbor:"17,keyasint,omitempty"`
	// JoinToken is the id of the join token that admitted the node, and Pod is the pod's name if its service account token did. Both are empty
	// for the first node, and for nodes that joined below command level 9.
	JoinToken string `cbor:"18,keyasint,omitempty" since:"9"`
	Pod       string `cbor:"19,keyasint,omitempty" since:"9"`
	// BarredPod is the name of a pod that may not join, because this node ran in it and was compromised.
	BarredPod string `cbor:"20,keyasint,omitempty" since:"9"`
	// SharesName is set if an owner has allowed this edge the host of its URL, even if that is the host of publicURL or of another node.
	SharesName bool `cbor:"21,keyasint,omitempty" since:"10"`
	// IsRetired is set if the node was removed without a rotation of the session keyring, and has not been declared compromised since.
	IsRetired bool `cbor:"22,keyasint,omitempty" since:"13"`
	// ServingLimit is set only for a removed node. It is zero if the limit is unknown.
	ServingLimit ServingLimit `cbor:"23,keyasint,omitzero" since:"15"`
}

// Removed reports whether the node has been removed from the cluster.
func (n *Node) Removed() bool { return n.RemovedIndex != 0 }

// AdmitNode atomically consumes a join token and adds the node to the cluster. A retry by the same node with the same keys succeeds again.
// Wrapped maps keyring names to the copies encrypted for the node.
type AdmitNode struct {
	Time    int64             `cbor:"1,keyasint"` // compared with the token's expiry
	TokenID string            `cbor:"2,keyasint"`
	Node    Node              `cbor:"3,keyasint"`
	Wrapped map[string][]byte `cbor:"4,keyasint"`
	// New holds keyrings to create because the node is the first in its region.
	New []Keyring `cbor:"5,keyasint,omitempty"`
	// ReadIndex is the log index at which Wrapped was built. If a keyring's keys changed later, the result is ErrConflict. 0 skips the check.
	ReadIndex uint64 `cbor:"6,keyasint,omitempty"`
	// Large lets keyrings exceed maxSealedBytes. Only log entries from before level 8 lack it.
	Large bool `cbor:"7,keyasint,omitempty"`
}

// PutNode changes the record of a node that is a member.
type PutNode struct {
	Time   int64  `cbor:"1,keyasint"`
	Node   Node   `cbor:"2,keyasint"`
	Expect Expect `cbor:"3,keyasint,omitempty"`
}

// RemoveNode ends a node's membership permanently, and marks the keyrings that it held as exposed.
type RemoveNode struct {
	Time int64  `cbor:"1,keyasint"`
	ID   string `cbor:"2,keyasint"`
	By   string `cbor:"3,keyasint,omitempty"`
	// Retires spares the session keyring, whose rotation would end every client's session. A later RemoveNode without it marks that keyring
	// as exposed after all.
	Retires bool `cbor:"4,keyasint,omitempty" since:"13"`
}

func (c *AdmitNode) apply(tx *txn) (any, error) {
	n := &c.Node
	lacksKey := len(n.WrapKey) == 0 || n.KeyHash == [32]byte{}
	if !isValidName(n.ID) || !isValidName(n.Region) || n.ClusterAddr == "" || lacksKey {
		return nil, ErrInvalid
	}
	t, ok := store.Get(tx.db, tableJoinTokens, c.TokenID)
	if !ok {
		return nil, ErrNotFound
	}
	existing, known := store.Get(tx.db, tableNodes, n.ID)
	switch {
	case t.Admitted(n.ID) && known && existing.sameMember(n):
		return nil, nil // a retry: the first response was lost
	case t.UsedUp():
		return nil, ErrUsed
	case isCancelled(t), c.Time >= t.ExpireTime:
		return nil, ErrExpired
	case known:
		return nil, ErrExists
	case tx.view().PodBarred(n.Pod):
		return nil, ErrRemoved
	case n.Role != t.Role, len(t.Regions) > 0 && !slices.Contains(t.Regions, n.Region):
		return nil, ErrInvalid
	case tx.view().usesLevelAbove(n.Level):
		return nil, fmt.Errorf("%w: the cluster has just finished its upgrade: upgrade node %s, or remove its setting compatible-with",
			ErrInvalid, n.ID)
	}
	if err := checkKeysUnique(tx, n); err != nil {
		return nil, err
	}
	used := *t
	used.ModifyIndex, used.ModifyTime = tx.index, c.Time
	if t.Uses > 0 {
		used.Joined = append(slices.Clip(t.Joined), n.ID)
	} else {
		used.UsedBy, used.UsedIndex = n.ID, tx.index
	}
	put(tx, tableJoinTokens, &used)
	n.RemovedIndex = 0
	if err := stamp(tx, c.Time, &n.Meta, nil, nil); err != nil {
		return nil, err
	}
	put(tx, tableNodes, n)
	for i := range c.New {
		if !MayHold(c.New[i].Name, n.Role, n.Region) {
			return nil, ErrInvalid
		}
	}
	if err := c.giveKeyrings(tx); err != nil {
		return nil, err
	}
	return nil, putNewKeyrings(tx, c.Time, c.New)
}

// sameMember reports whether a joining node is the existing member n, with the same keys, role and region.
func (n *Node) sameMember(asks *Node) bool {
	if n.Removed() {
		return false
	}
	return n.KeyHash == asks.KeyHash && bytes.Equal(n.WrapKey, asks.WrapKey) && n.Role == asks.Role && n.Region == asks.Region
}

// checkKeysUnique rejects keys that belong or belonged to another node. They indicate a copied data directory, whose original has the keys
// too.
func checkKeysUnique(tx *txn, n *Node) error {
	for other := range store.All(tx.db, tableNodes) {
		if other.ID != n.ID && (other.KeyHash == n.KeyHash || bytes.Equal(other.WrapKey, n.WrapKey)) {
			return fmt.Errorf("%w: node %s has the same keys as node %s: start it with an empty data directory", ErrInvalid, n.ID, other.ID)
		}
	}
	return nil
}

// giveKeyrings stores the node's wrapped keyrings. It returns ErrConflict if keys changed after ReadIndex, since the copy would be
// outdated.
func (c *AdmitNode) giveKeyrings(tx *txn) error {
	for _, name := range slices.Sorted(maps.Keys(c.Wrapped)) {
		k, ok := store.Get(tx.db, tableKeyrings, name)
		switch {
		case !MayHold(name, c.Node.Role, c.Node.Region), len(c.Wrapped[name]) == 0:
			return ErrInvalid
		case !ok, c.ReadIndex != 0 && k.KeysIndex > c.ReadIndex:
			return ErrConflict
		}
		next := *k
		next.Wrapped = maps.Clone(k.Wrapped)
		if next.Wrapped == nil {
			next.Wrapped = map[string][]byte{}
		}
		next.Wrapped[c.Node.ID] = c.Wrapped[name]
		if size := totalBytes(next.Wrapped); size > maxAdmittedBytes || (size > maxSealedBytes && !c.Large) {
			return fmt.Errorf("%w: keyring %s has reached its size limit: remove unused nodes before adding another", ErrInvalid, name)
		}
		next.ModifyIndex, next.ModifyTime = tx.index, c.Time
		put(tx, tableKeyrings, &next)
	}
	return nil
}

func (c *PutNode) apply(tx *txn) (any, error) {
	old, ok := store.Get(tx.db, tableNodes, c.Node.ID)
	switch {
	case !ok:
		return nil, ErrNotFound
	case old.Removed():
		return nil, ErrRemoved
	case c.Node.Role != RoleVoter && c.Node.Role != RoleEdge, c.Node.Region != old.Region, clearsIdentity(old, &c.Node):
		return nil, ErrInvalid
	case tx.view().usesLevelAbove(c.Node.Level):
		return nil, ErrConflict
	}
	if c.Node.KeyHash != old.KeyHash || !bytes.Equal(c.Node.WrapKey, old.WrapKey) {
		if err := checkKeysUnique(tx, &c.Node); err != nil {
			return nil, err
		}
	}
	c.Node.RemovedIndex = 0
	c.Node.JoinToken = old.JoinToken
	c.Node.Pod = old.Pod
	c.Node.BarredPod = old.BarredPod
	if err := stamp(tx, c.Time, &c.Node.Meta, &old.Meta, c.Expect); err != nil {
		return nil, err
	}
	put(tx, tableNodes, &c.Node)
	if c.Node.Role == old.Role {
		return nil, nil
	}
	withdrawKeyrings(tx, c.Time, &c.Node)
	return nil, nil
}

// clearsIdentity reports whether an update would clear a key or the address by which other nodes identify and reach the node.
func clearsIdentity(old, next *Node) bool {
	clearsKeyHash := old.KeyHash != [32]byte{} && next.KeyHash == [32]byte{}
	clearsWrapKey := len(old.WrapKey) > 0 && len(next.WrapKey) == 0
	clearsAddress := old.ClusterAddr != "" && next.ClusterAddr == ""
	return clearsKeyHash || clearsWrapKey || clearsAddress
}

func (c *RemoveNode) apply(tx *txn) (any, error) {
	old, ok := store.Get(tx.db, tableNodes, c.ID)
	if !ok {
		return nil, ErrNotFound
	}
	if old.Removed() && (c.Retires || !old.IsRetired) {
		return nil, nil
	}
	next := *old
	next.RemovedIndex = cmp.Or(old.RemovedIndex, tx.index)
	next.IsRetired = c.Retires
	next.ModifyIndex = tx.index
	next.ModifyTime = c.Time
	put(tx, tableNodes, &next)
	if old.Removed() {
		exposeSessionKeyring(tx, c.Time)
	} else {
		withdrawKeyrings(tx, c.Time, &next)
	}
	return nil, nil
}

// Node finds a node by id, even if it was removed.
func (v View) Node(id string) (*Node, bool) { return store.Get(v.db, tableNodes, id) }

// Nodes lists all nodes by id, including removed ones.
func (v View) Nodes() iter.Seq[*Node] { return store.All(v.db, tableNodes) }

// WatchNodes fires when any node changes.
func (v View) WatchNodes() Watch { return watchTable(v, tableNodes) }

// nodes keeps the current members and all former ones, so that no id is reused. A node that appears only in this cluster's own archive is
// marked as removed.
func (m *merge) nodes() error {
	putAll(m.tx, tableNodes, m.current.Nodes())
	for n := range m.archive.Nodes() {
		if _, known := m.current.Node(n.ID); known || (!n.Removed() && !m.sameCluster) {
			continue
		}
		next := *n
		next.Meta = m.restored(n.Meta)
		if n.Removed() { // a node that was removed long ago must not seem to have served until the restore
			next.ModifyTime = n.ModifyTime
		}
		next.RemovedIndex = m.tx.index
		put(m.tx, tableNodes, &next)
	}
	return nil
}
