package audit

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"
)

// Cursor is a pagination cursor: a record's position in the merged log of all nodes. Records are ordered by time, then by node, then in the
// order in which the node wrote them.
type Cursor struct {
	Time time.Time `json:"time"`
	Node string    `json:"node"`
	// Chain is a prefix of the record's hash.
	Chain string `json:"chain"`
}

// placeDigits is the length of the hash prefix, enough to distinguish records with the same timestamp.
const placeDigits = 16

// CursorOf returns the cursor of a record that was read from the log.
func CursorOf(r Record) Cursor {
	return Cursor{r.Time, r.Node, r.Chain[:min(len(r.Chain), placeDigits)]}
}

// String formats the cursor for ParseCursor.
func (p Cursor) String() string {
	return strings.Join([]string{p.Time.UTC().Format(time.RFC3339Nano), p.Node, p.Chain}, "/")
}

// ParseCursor parses the output of Place.String.
func ParseCursor(text string) (Cursor, error) {
	parts := strings.Split(text, "/")
	at, err := time.Parse(time.RFC3339Nano, parts[0])
	if err != nil || len(parts) != 3 || parts[2] == "" {
		return Cursor{}, fmt.Errorf("%q is not an audit log cursor: pass the value that the previous search returned", text)
	}
	return Cursor{at, parts[1], parts[2]}, nil
}

// precedes reports whether the cursor sorts before r by time and node. Ties return false.
func (p Cursor) precedes(r Record) bool {
	return cmp.Or(p.Time.Compare(r.Time), cmp.Compare(p.Node, r.Node)) < 0
}

// Newest sorts records by time and node, keeping the order of ties, and returns the last limit records. It reuses the slice.
func Newest(records []Record, limit int) []Record {
	slices.SortStableFunc(records, func(a, b Record) int { return cmp.Or(a.Time.Compare(b.Time), cmp.Compare(a.Node, b.Node)) })
	return append(records[:0], records[max(0, len(records)-limit):]...)
}
