// Package keyrings distributes and rotates the keys that encrypt a cluster's secrets.
//
// A keyring is a named set of keys. Its primary key encrypts (seals) new values, and any of its keys can decrypt (open) stored ones. To
// reseal a value is to encrypt it again with the current primary key. To retire a key is to drop it from its keyring.
//
// Keyrings are part of the replicated state. Each is wrapped for every node that may use it, which means encrypted with that node's public
// key. Voters get all keyrings. An edge gets the keyring "session" and the keyring "data/REGION" of its region, but not "control".
//
// [Held] gives a node access to its keyrings. [Keeper] runs on the leader: it gives keyrings to new members, replaces keys that a removed
// node knew, and reseals values with the new keys. It replaces the session key only if that node is compromised, or on request.
//
// A rotation has four phases, and a lagging node can catch up in any of them. First a new key is added, but not used. Once every live node
// has it, it becomes the primary key. Then all values under older keys are resealed. Finally the older keys are dropped. The phase follows
// from the keyring's record alone, so any new leader can continue a rotation.
package keyrings

import (
	"context"
	"errors"

	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// Source is the replicated state.
type Source interface{ Read() raftfsm.View }

// Store is a writable Source. Apply returns once the command has been applied on this node. If the state machine rejects the
// command, the reason is both the error and Result.Err.
type Store interface {
	Source
	Apply(ctx context.Context, c raftfsm.Command) (raftfsm.Result, error)
}

var (
	// ErrNotHeld means that this node is not allowed to hold a keyring, or has not received it yet.
	ErrNotHeld = errors.New("this node does not hold the keyring")
	// ErrNoRegion means that a value cannot be encrypted for any of the requested regions. A region gets its keyring when its first node
	// joins.
	ErrNoRegion = errors.New("no node of these regions has joined the cluster")
)
