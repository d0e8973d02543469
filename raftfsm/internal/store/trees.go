package store

import (
	"strings"

	"github.com/tidwall/btree"
)

// The trees are held through interfaces for the sake of the build. If a field of DB led to a generic tree, every package that mentions the
// state would compile all of the tree's methods again.

// degree gives a tree's nodes 15 to 31 items, so that a write copies at most 1 kB for each level.
const degree = 16

// recordTree holds a table's records by id.
type recordTree interface {
	Get(id string) (any, bool)
	Set(id string, record any) (old any, replaced bool)
	Delete(id string) (old any, deleted bool)
	Ascend(from string, yield func(id string, record any) bool)
	Len() int
	fork() recordTree
}

type recordBTree struct{ *btree.Map[string, any] }

func newRecordTree() recordTree { return recordBTree{btree.NewMap[string, any](degree)} }

func (t recordBTree) fork() recordTree {
	header := *t.Map // Copy writes to its receiver, which other goroutines may be reading
	return recordBTree{header.Copy()}
}

// entry names a record instead of pointing to it, so that a write leaves the entries of unchanged keys alone.
type entry struct{ key, id string }

func (e entry) less(other entry) bool {
	order := strings.Compare(e.key, other.key)
	return order < 0 || (order == 0 && e.id < other.id)
}

// entryTree holds the entries of an index.
type entryTree interface {
	GetAt(position int) (entry, bool)
	Set(entry) (old entry, replaced bool)
	Delete(entry) (old entry, deleted bool)
	Ascend(from entry, yield func(entry) bool)
	Reverse(yield func(entry) bool)
	Len() int
	// seek finds the first entry whose key is not below the given one. Unlike Ascend, it allocates nothing.
	seek(key string) (entry, bool)
	fork() entryTree
}

type entryBTree struct{ *btree.BTreeG[entry] }

func newEntryTree() entryTree {
	return entryBTree{btree.NewBTreeGOptions(entry.less, btree.Options{Degree: degree, NoLocks: true})}
}

func (t entryBTree) seek(key string) (first entry, found bool) {
	t.Ascend(entry{key: key}, func(e entry) bool {
		first, found = e, true
		return false
	})
	return first, found
}

func (t entryBTree) fork() entryTree {
	header := *t.BTreeG // as in recordBTree.fork
	return entryBTree{header.Copy()}
}
