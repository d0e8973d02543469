package cluster

import (
	"errors"
	"net/http"

	"github.com/sallyport-gateway/sallyport/cluster/freshness"
	"github.com/sallyport-gateway/sallyport/cluster/restore"
	"github.com/sallyport-gateway/sallyport/cluster/rpc"
	"github.com/sallyport-gateway/sallyport/cluster/storage"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// Errors of writes.
var (
	// ErrNotLeader means that the write was not started and can be retried at the leader.
	ErrNotLeader = errors.New("this node is not the leader")
	// ErrNoLeader means that no leader is known: an election is running, or too few voters can reach each other.
	ErrNoLeader = errors.New("the cluster has no leader at the moment: more than half of the voters must reach each other")
	// ErrUnknownOutcome means that the write may or may not have been committed.
	ErrUnknownOutcome = errors.New("the write timed out or the leader changed before it was confirmed: it may still take effect")
	// ErrOldNode means that a write is refused until every node runs a version that understands it.
	ErrOldNode = raftfsm.ErrOldNode
)

// ErrNoNode means that a data directory does not belong to a cluster member.
var ErrNoNode = errors.New("this data directory holds no node of a cluster yet")

var errNotFormed = errors.New("the cluster has not been created yet, or its record has not reached this node")

// ErrRefused means that a request was refused. The wrapping error gives the reason.
var ErrRefused = errors.New("refused")

// knownErrors lists the errors that errors.Is still recognizes after they were sent between nodes. The codes are wire format.
func knownErrors() []rpc.Known {
	return []rpc.Known{
		rpc.Is("not-leader", http.StatusMisdirectedRequest, ErrNotLeader),
		rpc.Is("no-leader", http.StatusServiceUnavailable, ErrNoLeader),
		rpc.Is("unknown", http.StatusServiceUnavailable, ErrUnknownOutcome),
		rpc.Is("disk-full", http.StatusServiceUnavailable, ErrDiskFull),
		rpc.Is("old-node", http.StatusServiceUnavailable, ErrOldNode),
		rpc.Is("old-data", http.StatusServiceUnavailable, ErrOldData),
		rpc.Is("clone", http.StatusServiceUnavailable, ErrClone),
		rpc.Is("stale", http.StatusServiceUnavailable, ErrStale),
		rpc.Is("conflict", http.StatusConflict, raftfsm.ErrConflict),
		rpc.Is("not-found", http.StatusNotFound, raftfsm.ErrNotFound),
		rpc.Is("invalid", http.StatusUnprocessableEntity, raftfsm.ErrInvalid),
		rpc.Is("exists", http.StatusServiceUnavailable, raftfsm.ErrExists),
		rpc.Is("used", http.StatusServiceUnavailable, raftfsm.ErrUsed),
		rpc.Is("expired", http.StatusServiceUnavailable, raftfsm.ErrExpired),
		rpc.Is("removed", http.StatusServiceUnavailable, raftfsm.ErrRemoved),
		rpc.Is("author-revoked", http.StatusServiceUnavailable, raftfsm.ErrAuthorRevoked),
		rpc.Is("panicked", http.StatusInternalServerError, raftfsm.ErrPanicked),
		rpc.Is("quorum", http.StatusServiceUnavailable, ErrQuorum),
		rpc.Is("refused", http.StatusServiceUnavailable, ErrRefused),
	}
}

// These types and errors of subpackages are part of the API of Node.
type (
	// DataDir is a node's locked data directory.
	DataDir = storage.DataDir
	// RestoreOptions control Node.Restore.
	RestoreOptions = restore.Options
	// Restored is the result of Node.Restore.
	Restored = restore.Result
)

var (
	// ErrStale means that the node cannot prove that its state is recent enough to serve calls.
	ErrStale = freshness.ErrStale
	// ErrDiskFull means that a write was refused because the disk is nearly full.
	ErrDiskFull = storage.ErrDiskFull
	// ErrNoRoom means that a restore was refused because it would fill the disk.
	ErrNoRoom = storage.ErrNoRoom
)
