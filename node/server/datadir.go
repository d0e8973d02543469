package server

import (
	"github.com/sallyport-gateway/sallyport/api/wire"
	"github.com/sallyport-gateway/sallyport/cluster"
	"github.com/sallyport-gateway/sallyport/cluster/storage"
	"github.com/sallyport-gateway/sallyport/node/admin/convert"
	"github.com/sallyport-gateway/sallyport/node/credential"
)

// Resident returns the id of the node that owns a data directory, or "" if it is unknown, and whether that node is running.
func Resident(dir string) (id string, runs bool) { return storage.Owner(dir) }

// Stopped gives access to the data directory of a node that is not running.
type Stopped = cluster.Stopped

// EntryError names an entry of the Raft log that cannot be applied.
type EntryError = cluster.EntryError

// OpenStopped reads a node's Raft log, and prevents the node from starting until Close.
func OpenStopped(dataDir string) (*Stopped, error) { return cluster.OpenStopped(dataDir) }

// OpenRolledBack is like OpenStopped, and also accepts a node that has lost its log but still has a snapshot.
func OpenRolledBack(dataDir string) (*Stopped, error) { return cluster.OpenRolledBack(dataDir) }

// CountRecoverySurvival counts what would become of users' accounts if the cluster were recovered from a stopped node.
func CountRecoverySurvival(node *Stopped) ([]wire.AccountSurvival, error) {
	view, err := node.PreviewRecovery()
	if err != nil {
		return nil, err
	}
	return convert.Survival(credential.CountSurvival(view)), nil
}
