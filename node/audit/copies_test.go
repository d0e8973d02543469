package audit

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"
)

// addSegment gives a copy a finished segment of about 100 KiB, whose records are some days old.
func addSegment(c *Copy, days int) error {
	at := time.Now().AddDate(0, 0, -days).UTC()
	name := at.Format(segmentTime)
	line := fmt.Sprintf(`{"time":%q,"id":"%d","kind":"use","node":%q,"reason":%q}`+"\n",
		at.Format(time.RFC3339Nano), days, c.node, strings.Repeat("x", 50<<10))
	if err := c.Expect([]string{name}); err != nil {
		return err
	}
	return c.Append(Position{Segment: name}, Excerpt{Lines: []byte(line + line), IsFinal: true})
}

// copiesOnDisk returns copies on a disk that has *room bytes for them and for the voter's own log.
func copiesOnDisk(t *testing.T, room *int64) *Copies {
	cs := openCopies(t, t.TempDir())
	cs.usable = func() (uint64, error) {
		free := *room
		for _, c := range cs.stored() {
			free -= c.bytes.Load()
		}
		return uint64(max(0, free)), nil
	}
	return cs
}

func TestFloodFromOneNodeLeavesRoomForOtherCopiesAndHalfOfTheDisk(t *testing.T) {
	room := int64(4 << 20)
	cs := copiesOnDisk(t, &room)
	var total int64
	for _, node := range []string{"a", "b", "c", "d"} {
		var err error
		added := -1
		for ; err == nil; added++ {
			err = addSegment(cs.Of(node), 0)
		}
		if !errors.Is(err, ErrNoRoom) || added == 0 {
			t.Errorf("node %s added %d segments and got %v, want some and then ErrNoRoom", node, added, err)
		}
		total += cs.Of(node).bytes.Load()
	}
	if total > room/2 {
		t.Errorf("the copies take %d bytes, want at most half of %d", total, room)
	}
}

func TestShortageDeletesOnlyOldCopiesOfLivingNodes(t *testing.T) {
	room := int64(1 << 30)
	cs := copiesOnDisk(t, &room)
	for _, node := range []string{"living", "removed"} {
		if err := errors.Join(addSegment(cs.Of(node), 20), addSegment(cs.Of(node), 10), addSegment(cs.Of(node), 6)); err != nil {
			t.Fatal(err)
		}
	}
	for _, c := range []struct {
		room int64
		want string
	}{{1 << 30, "[20 20 10 10 6 6]"}, {0, "[6 6]"}} {
		room = c.room
		err := cs.MakeRoom(time.Now(), func(node string) bool { return node == "living" })
		living, removed := fmt.Sprint(copiedIDs(t, cs.Of("living"))), fmt.Sprint(copiedIDs(t, cs.Of("removed")))
		if err != nil || living != c.want || removed != "[20 20 10 10 6 6]" {
			t.Errorf("with %d bytes, the copies have %s and %s (err %v), want %s and everything", room, living, removed, err, c.want)
		}
	}
}

func TestExpiredCopyIsDeletedWhollyAndNotFetchedAgain(t *testing.T) {
	l, cs := open(t, t.TempDir()), openCopies(t, t.TempDir())
	l.writeSynced(t, "1")
	copyAll(t, cs.Of("n1"), l, nil)
	if err := cs.Expire(time.Now().Add(-time.Hour)); err != nil || len(copiedIDs(t, cs.Of("n1"))) != 1 {
		t.Fatalf("a young record has expired (err %v)", err)
	}
	if err := cs.Expire(time.Now().Add(time.Hour)); err != nil {
		t.Fatal(err)
	}
	c := openCopies(t, cs.dir).Of("n1")
	copyAll(t, c, l, nil)
	if got := copiedIDs(t, c); len(got) > 0 {
		t.Errorf("the copy has %v, want nothing", got)
	}
}

func TestInventedOldSegmentsDoNotExpireYoungRecords(t *testing.T) {
	cs := openCopies(t, t.TempDir())
	c := cs.Of("n1")
	later := time.Now().Add(time.Hour).UTC().Format(segmentTime)
	backdated := Excerpt{Lines: []byte(`{"time":"2001-01-01T00:00:00Z","node":"n1"}` + "\n"), IsFinal: true}
	err := errors.Join(addSegment(c, 3), c.Expect([]string{later}), c.Append(Position{Segment: later}, backdated))
	if err := errors.Join(err, cs.Expire(time.Now().AddDate(0, 0, -5))); err != nil {
		t.Fatal(err)
	}
	if got := fmt.Sprint(copiedIDs(t, c)); got != "[3 3]" {
		t.Errorf("the copy has %s, want [3 3]", got)
	}
}

func TestInventedSegmentDoesNotHideARealOneFromSearches(t *testing.T) {
	c, now := openCopies(t, t.TempDir()).Of("n1"), time.Now().UTC()
	add := func(named time.Time, times ...time.Time) {
		var lines []byte
		for _, at := range times {
			lines = fmt.Appendf(lines, `{"time":%q,"id":"1","kind":"use","node":"n1"}`+"\n", at.Format(time.RFC3339Nano))
		}
		name := named.Format(segmentTime)
		if err := errors.Join(c.Expect([]string{name}), c.Append(Position{Segment: name}, Excerpt{Lines: lines, IsFinal: true})); err != nil {
			t.Fatal(err)
		}
	}
	add(now, now.AddDate(0, 0, -2), now) // a record that was held back begins the segment
	add(now.Add(1), now.AddDate(-20, 0, 0))
	for _, limit := range []int{0, 10} {
		found := 0
		err := c.Search(t.Context(), Filter{Since: now.Add(-time.Minute), Limit: limit}, func(Record) bool {
			found++
			return true
		})
		if err != nil || found != 1 {
			t.Errorf("with the limit %d, the search found %d records (err %v), want 1", limit, found, err)
		}
	}
}
