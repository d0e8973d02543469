package directory

import (
	"bytes"
	"crypto/x509"
	"strings"

	"github.com/sallyport-gateway/sallyport/crypto"
)

// A removed node rarely sees its removal in its own replica, because the other nodes disconnect it as soon as they apply the removal. It
// usually finds out when they refuse its connections.

// RemovedMessage returns the text with which connections from a removed node are refused.
func RemovedMessage(id string) string {
	return removedPrefix(id) + " from the cluster: join it again with an empty data directory and another id"
}

// IsRemovedMessage reports whether the reason for which a peer refused a connection says that the node id was removed.
func IsRemovedMessage(reason, id string) bool {
	return strings.Contains(reason, removedPrefix(id))
}

// removedPrefix must not change: nodes of all versions recognize their own removal by these words.
func removedPrefix(id string) string {
	return "node " + id + " was removed"
}

// RemovedError is the error of Verify for a removed node.
type RemovedError struct{ Node string }

func (e *RemovedError) Error() string { return RemovedMessage(e.Node) }

// IsRemoved reports whether a node was removed from the cluster.
func (d *Directory) IsRemoved(id string) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.nodes[id].Removed
}

// SetSelfRemoved records or forgets that this node was told of its removal. Call Save to write the change to disk.
func (d *Directory) SetSelfRemoved(removed bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if own, ok := d.nodes[d.self]; ok {
		own.Removed = removed
		d.nodes[d.self] = own
	}
}

// refuseRemovedKey fails for the recorded key of a removed node. By the time that such a node returns, its certificate may have expired
// or its CA may have been replaced, and it must still learn of its removal.
func (d *Directory) refuseRemovedKey(chain []*x509.Certificate) error {
	if len(chain) == 0 {
		return nil
	}
	claimed, err := crypto.IdentityOf(chain[0])
	hash := crypto.KeyHash(chain[0])
	d.mu.Lock()
	defer d.mu.Unlock()
	if e := d.nodes[claimed.Node]; err == nil && e.Removed && bytes.Equal(e.KeyHash, hash[:]) {
		return &RemovedError{claimed.Node}
	}
	return nil
}
