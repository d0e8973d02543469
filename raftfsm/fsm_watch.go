package raftfsm

import (
	"context"

	"github.com/sallyport-gateway/sallyport/raftfsm/internal/store"
)

// Watch fires when the watched records may have changed, or a snapshot is restored. The zero Watch never fires.
type Watch struct{ changed *store.Signal }

// Wait returns nil after a change, or the context's error.
func (w Watch) Wait(ctx context.Context) error { return w.changed.Wait(ctx) }

// WaitAny returns when one of the watches has fired, or ctx has ended.
func WaitAny(ctx context.Context, watches ...Watch) {
	signals := make([]*store.Signal, len(watches))
	for i, w := range watches {
		signals[i] = w.changed
	}
	store.WaitAny(ctx, signals)
}

// Fired reports whether the watch has fired, without blocking.
func (w Watch) Fired() bool { return w.changed.Fired() }

// WatchAll fires when any record changes.
func (v View) WatchAll() Watch { return Watch{v.version.moved} }

func watchTable[T any](v View, t store.Table[T]) Watch { return Watch{store.WatchTable(v.db, t)} }
