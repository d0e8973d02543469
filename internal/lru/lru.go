// Package lru is the program's bounded cache. It limits entries by number, by size and by age, and evicts the least recently used first.
//
// An evicted entry is forgotten, so the cache must not hold anything whose absence grants access, such as the ids of spent assertions.
package lru

import (
	"container/list"
	"math"
	"sync"
	"time"
)

// Limits bounds a Cache. A zero field sets no limit.
type Limits struct {
	Entries int
	Bytes   int // the sum of the sizes given to PutSized
	// BytesFunc replaces Bytes by a limit that can change. It is called whenever a value is stored.
	BytesFunc func() int
	TTL       time.Duration // the lifetime of entries stored with Put or GetOrPut
	// Idle is how long an unused entry is kept at least, if there is room. It suits keys that fall out of use without notice, such as the
	// versions of a record. Unlike TTL, it only frees memory: an idle entry can be read until it is dropped.
	Idle time.Duration
}

// Cache is a bounded map that is safe for concurrent use. It starts no goroutine: each new entry drops a few expired or idle ones, so
// that the size follows the recent load instead of creeping up to the limit. Reads and DeleteFunc drop the expired entries that they meet.
//
// Cache is an interface to keep builds fast. Go compiles the methods of a generic struct again in every package that can reach it through
// fields, and the program has dozens of caches.
type Cache[K comparable, V any] interface {
	// Get returns the value of key and marks it as recently used.
	Get(key K) (V, bool)
	// Put stores a value for the cache's TTL.
	Put(key K, value V)
	// PutSized stores a value for ttl, or without expiry if ttl is zero. The size must include the key.
	// A value that is larger than the whole cache is not stored, and removes the previous value of its key.
	PutSized(key K, value V, size int, ttl time.Duration)
	// GetOrPut returns the value of key, and stores the result of create if there is none. The cache is locked while create runs.
	GetOrPut(key K, create func() V) V
	// Take removes key and returns its value.
	Take(key K) (V, bool)
	// Delete removes key.
	Delete(key K)
	// DeleteFunc removes the expired entries, and the entries for which drop returns true. The cache is locked while drop runs.
	DeleteFunc(drop func(K, V) bool)
	// Len returns the number of entries, including expired entries that have not been dropped yet.
	Len() int
}

// cache implements Cache.
type cache[K comparable, V any] struct {
	limits  Limits
	release func(V)

	mu      sync.Mutex
	entries map[K]*list.Element // each holds an *entry[K, V]
	recency list.List           // the least recently used entry is first
	bytes   int
	// Idleness is counted in periods that last for at least limits.Idle, so that a read does not need the clock.
	period      int
	periodStart time.Time
}

type entry[K comparable, V any] struct {
	key     K
	value   V
	size    int
	expires time.Time // zero if the entry does not expire
	usedIn  int       // the period of the last use
}

func hasPassed(expiry time.Time) bool { return !expiry.IsZero() && !time.Now().Before(expiry) }

// New returns an empty cache.
func New[K comparable, V any](limits Limits) Cache[K, V] {
	return NewWithRelease[K](limits, func(V) {})
}

// NewWithRelease returns an empty cache that calls release for every value that leaves it: evicted, expired, replaced, taken or deleted.
// The cache is locked while release runs.
func NewWithRelease[K comparable, V any](limits Limits, release func(V)) Cache[K, V] {
	if limits.Entries <= 0 {
		limits.Entries = math.MaxInt
	}
	if limits.Bytes <= 0 {
		limits.Bytes = math.MaxInt
	}
	return &cache[K, V]{limits: limits, release: release, entries: map[K]*list.Element{}}
}

func (c *cache[K, V]) Get(key K) (V, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.get(key)
}

func (c *cache[K, V]) Put(key K, value V) { c.PutSized(key, value, 0, c.limits.TTL) }

func (c *cache[K, V]) PutSized(key K, value V, size int, ttl time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.put(key, value, size, ttl)
}

func (c *cache[K, V]) GetOrPut(key K, create func() V) V {
	c.mu.Lock()
	defer c.mu.Unlock()
	value, ok := c.get(key)
	if !ok {
		value = create()
		c.put(key, value, 0, c.limits.TTL)
	}
	return value
}

func (c *cache[K, V]) Take(key K) (V, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	value, ok := c.get(key)
	c.remove(key)
	return value, ok
}

func (c *cache[K, V]) Delete(key K) { c.Take(key) }

func (c *cache[K, V]) DeleteFunc(drop func(K, V) bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for next := c.recency.Front(); next != nil; {
		e := next.Value.(*entry[K, V])
		next = next.Next()
		if hasPassed(e.expires) || drop(e.key, e.value) {
			c.remove(e.key)
		}
	}
}

func (c *cache[K, V]) Len() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.entries)
}

func (c *cache[K, V]) get(key K) (value V, ok bool) {
	element, ok := c.entries[key]
	if !ok {
		return value, false
	}
	e := element.Value.(*entry[K, V])
	if hasPassed(e.expires) {
		c.remove(key)
		return value, false
	}
	e.usedIn = c.period
	c.recency.MoveToBack(element)
	return e.value, true
}

func (c *cache[K, V]) put(key K, value V, size int, ttl time.Duration) {
	c.remove(key)
	if c.limits.BytesFunc != nil {
		c.limits.Bytes = c.limits.BytesFunc()
	}
	if size > c.limits.Bytes {
		return
	}
	c.dropDead()
	e := &entry[K, V]{key: key, value: value, size: size, usedIn: c.period}
	if ttl != 0 {
		e.expires = time.Now().Add(ttl)
	}
	c.entries[key] = c.recency.PushBack(e)
	c.bytes += size
	for c.bytes > c.limits.Bytes || len(c.entries) > c.limits.Entries {
		c.remove(c.recency.Front().Value.(*entry[K, V]).key)
	}
}

// dropDead removes the least recently used entries if they have expired, or were unused for a whole period.
func (c *cache[K, V]) dropDead() {
	const maxDropped = 8 // enough to shrink the cache after a peak, without holding the lock for long
	if c.limits.Idle > 0 && time.Since(c.periodStart) >= c.limits.Idle {
		c.period++
		c.periodStart = time.Now()
	}
	for range min(maxDropped, len(c.entries)) {
		oldest := c.recency.Front().Value.(*entry[K, V])
		isIdle := oldest.usedIn < c.period-1
		if !isIdle && !hasPassed(oldest.expires) {
			return
		}
		c.remove(oldest.key)
	}
}

func (c *cache[K, V]) remove(key K) {
	if element, ok := c.entries[key]; ok {
		e := c.recency.Remove(element).(*entry[K, V])
		delete(c.entries, key)
		c.bytes -= e.size
		c.release(e.value)
	}
}
