package raftfsm

import "github.com/sallyport-gateway/sallyport/raftfsm/internal/store"

// BarPod stops the pod in which a node ran from joining with its service account token. An empty Pod lifts the node's bar. The bar is on
// the pod's name and not its UID, because a node keeps its identity when its pod is recreated on the same volume.
type BarPod struct {
	Node string `cbor:"1,keyasint"`
	Pod  string `cbor:"2,keyasint,omitempty"`
}

func (c *BarPod) apply(tx *txn) (any, error) {
	old, ok := store.Get(tx.db, tableNodes, c.Node)
	if !ok {
		return nil, ErrNotFound
	}
	next := *old
	next.BarredPod = c.Pod
	next.ModifyIndex = tx.index // ModifyTime stays, because it is the time of a removed node's removal
	put(tx, tableNodes, &next)
	return nil, nil
}

// PodBarred reports whether BarPod has barred the pod with this name.
func (v View) PodBarred(pod string) bool {
	if pod == "" {
		return false
	}
	for n := range v.Nodes() {
		if n.BarredPod == pod {
			return true
		}
	}
	return false
}
