package store

import (
	"runtime"
	"sync"
	"weak"
)

// keyspace is the keys of an index, or the ids of a table if index is nil.
type keyspace struct {
	table *Schema
	index *indexSchema
}

func (k keyspace) keysOf(record any) []string {
	switch {
	case record == nil:
		return nil
	case k.index == nil:
		return []string{k.table.id(record)}
	}
	return k.index.keys(record)
}

// keySignals holds the signals of the keys that are being watched. Most of these keys are never written, and caches drop their watches
// without notice, so the pointers are weak. It refers to no version, so a forgotten watch keeps no records in memory.
type keySignals struct {
	mu      sync.Mutex
	watched map[keyspace]map[string]weak.Pointer[Signal]
}

func newKeySignals() *keySignals {
	return &keySignals{watched: map[keyspace]map[string]weak.Pointer[Signal]{}}
}

// signal returns the signal of a key's next change.
func (k *keySignals) signal(space keyspace, key string) *Signal {
	k.mu.Lock()
	defer k.mu.Unlock()
	if s := k.watched[space][key].Value(); s != nil {
		return s
	}
	if k.watched[space] == nil {
		k.watched[space] = map[string]weak.Pointer[Signal]{}
	}
	s := NewSignal()
	k.watched[space][key] = weak.Make(s)
	runtime.AddCleanup(s, func(key string) { k.forget(space, key) }, key)
	return s
}

func (k *keySignals) forget(space keyspace, key string) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.watched[space][key].Value() == nil { // the key may have a newer signal
		delete(k.watched[space], key)
	}
}

func (k *keySignals) fireChanges(changes []change) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for space := range k.watched {
		for _, c := range changes {
			if c.table == space.table {
				k.fireLocked(space, space.keysOf(c.old)...)
				k.fireLocked(space, space.keysOf(c.next)...)
			}
		}
	}
}

func (k *keySignals) fireAll() {
	k.mu.Lock()
	defer k.mu.Unlock()
	for space, signals := range k.watched {
		for key := range signals {
			k.fireLocked(space, key)
		}
	}
}

func (k *keySignals) fireLocked(space keyspace, keys ...string) {
	signals := k.watched[space]
	for _, key := range keys {
		if s := signals[key].Value(); s != nil {
			s.Fire()
		}
		delete(signals, key)
	}
}
