package raftfsm

import "github.com/sallyport-gateway/sallyport/raftfsm/internal/store"

// Pin is the state of an upstream's spec.pin. While a pin is open, the first definition of each tool counts as approved. Once ApproveTools
// has closed it, new tools await approval as changed ones do.
//
// The record exists only for a pinned upstream. One that was pinned without FeatureClosedPins has none until its pin closes.
type Pin struct {
	Meta     `cbor:"1,keyasint"`
	Upstream string `cbor:"2,keyasint"`
	IsClosed bool   `cbor:"3,keyasint,omitempty"`
}

// updatePin adjusts the pin and the recorded tools to an edit of an upstream. old is nil for a new upstream.
func updatePin(tx *txn, old, next *Upstream, now int64) error {
	wasPinned := old != nil && old.Pin
	isPinned := next.Pin && tx.view().Has(FeatureClosedPins)
	// Approvals outlast a new URL, or else whoever may edit the URL could have any definition approved.
	if old != nil && !next.HasSameURL(old) && !(wasPinned && isPinned) {
		forgetDefinitions(tx, next.Name, now)
	}
	switch {
	case !isPinned:
		dropPin(tx, next.Name)
	case !wasPinned:
		return replace(tx, tablePins, next.Name, &Pin{Upstream: next.Name}, (*Pin).RecordMeta, now, nil)
	}
	return nil
}

func closePin(tx *txn, upstream string, now int64) error {
	if !tx.view().CanClosePin(upstream) {
		return nil
	}
	return replace(tx, tablePins, upstream, &Pin{Upstream: upstream, IsClosed: true}, (*Pin).RecordMeta, now, nil)
}

func dropPin(tx *txn, upstream string) {
	if pin, ok := store.Get(tx.db, tablePins, upstream); ok {
		remove(tx, tablePins, pin)
	}
}

// Pin finds the record of an upstream's pin.
func (v View) Pin(upstream string) (*Pin, bool) { return store.Get(v.db, tablePins, upstream) }

// IsPinClosed reports whether an upstream's new tools await approval.
func (v View) IsPinClosed(upstream string) bool {
	pin, ok := v.Pin(upstream)
	return ok && pin.IsClosed
}

// CanClosePin reports whether ApproveTools would close an upstream's pin.
func (v View) CanClosePin(upstream string) bool {
	u, ok := v.Upstream(upstream)
	return ok && u.Pin && v.Has(FeatureClosedPins) && !v.IsPinClosed(upstream)
}

// WatchPins fires when any pin opens, closes or ends.
func (v View) WatchPins() Watch { return watchTable(v, tablePins) }

// pins restores the archive's pins. A pin that has closed since the backup stays closed, so that a restore approves no tool.
func (m *merge) pins() error {
	if err := restoreAll[Pin](m); err != nil {
		return err
	}
	for pin := range All[Pin](m.current) {
		if !pin.IsClosed {
			continue
		}
		if err := closePin(m.tx, pin.Upstream, m.opts.Time); err != nil {
			return err
		}
	}
	return nil
}
