package raftfsm

import (
	"sync"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/lru"
)

// LookupCache caches lookups by id until the state changes. The same few records are read repeatedly, and a lookup among a million records
// takes microseconds. The zero value is ready for concurrent use.
type LookupCache[T any] struct {
	once  sync.Once
	found lru.Cache[string, lookupResult[T]]
}

// lookupResult is valid only for the version of the state in which the record was found.
type lookupResult[T any] struct {
	record  *T
	version Version
}

// maxRecent limits the entries of a LookupCache.
const maxRecent = 1 << 14

// Find returns the result of find(v, id), from the cache if possible. find must be a method expression of View.
func (r *LookupCache[T]) Find(v View, id string, find func(View, string) (*T, bool)) (*T, bool) {
	r.once.Do(func() { r.found = lru.New[string, lookupResult[T]](lru.Limits{Entries: maxRecent, Idle: time.Minute}) })
	if known, ok := r.found.Get(id); ok && known.version == v.version {
		return known.record, true
	}
	record, ok := find(v, id)
	if ok {
		r.found.Put(id, lookupResult[T]{record, v.version})
	}
	return record, ok
}
