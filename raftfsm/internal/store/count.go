package store

import "sync"

// readCounts holds the number of records that were read from each table, by the table's name.
type readCounts struct {
	mu      sync.Mutex
	byTable map[string]int
}

// CountReads starts to count the records that are read from all versions. The returned function reports the counts since its previous
// call, by the name of the table. With it, a test can check that the cost of an operation does not grow with a table.
func (db *DB) CountReads() func() map[string]int {
	c := &readCounts{byTable: map[string]int{}}
	db.history.reads.Store(c)
	return c.take
}

func (db *DB) countRead(s *Schema) {
	if c := db.history.reads.Load(); c != nil {
		c.add(s.Name)
	}
}

func (c *readCounts) add(table string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.byTable[table]++
}

func (c *readCounts) take() map[string]int {
	c.mu.Lock()
	defer c.mu.Unlock()
	counts := c.byTable
	c.byTable = map[string]int{}
	return counts
}
