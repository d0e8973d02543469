package lru

import (
	"testing"
	"testing/synctest"
	"time"
)

func wantKeys(t *testing.T, c Cache[rune, int], want string) {
	t.Helper()
	got := ""
	for _, key := range "abcd" {
		if _, ok := c.Get(key); ok {
			got += string(key)
		}
	}
	if got != want {
		t.Errorf("the cache holds %q, want %q", got, want)
	}
}

func TestTheLeastRecentlyUsedEntryIsEvictedFirst(t *testing.T) {
	c := New[rune, int](Limits{Entries: 2})
	c.Put('a', 1)
	c.Put('b', 2)
	if got := c.GetOrPut('a', func() int { return 9 }); got != 1 {
		t.Errorf("GetOrPut returned %d, want the stored value 1", got)
	}
	c.Put('c', 3)
	wantKeys(t, c, "ac")
}

func TestCacheStaysWithinTheByteLimit(t *testing.T) {
	c := New[rune, int](Limits{Bytes: 10})
	c.PutSized('a', 1, 6, 0)
	c.PutSized('a', 1, 4, 0)
	c.PutSized('b', 2, 6, 0)
	wantKeys(t, c, "ab")
	c.PutSized('c', 3, 4, 0)
	wantKeys(t, c, "bc")
	c.PutSized('c', 3, 11, 0)
	wantKeys(t, c, "b")
}

func TestCacheEntriesExpire(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := New[rune, int](Limits{TTL: time.Minute})
		c.Put('a', 1)
		c.PutSized('b', 2, 0, time.Hour)
		c.PutSized('c', 3, 0, 0)
		time.Sleep(time.Minute)
		wantKeys(t, c, "bc")
		time.Sleep(time.Hour)
		c.DeleteFunc(func(rune, int) bool { return false })
		if c.Len() != 1 {
			t.Errorf("%d entries are left, want only the entry without expiry", c.Len())
		}
	})
}

func TestEveryValueRemovedFromTheCacheIsReleasedOnce(t *testing.T) {
	released := ""
	c := NewWithRelease[rune](Limits{Entries: 2}, func(value string) { released += value + " " })
	c.Put('a', "replaced")
	c.Put('a', "evicted")
	c.Put('b', "deleted")
	c.Put('c', "kept")
	c.Delete('b')
	if want := "replaced evicted deleted "; released != want {
		t.Errorf("released values = %q, want %q", released, want)
	}
}

func TestCacheEvictsAtTheNextPutAfterItsSizeLimitIsLowered(t *testing.T) {
	limit := 100
	c := New[int, int](Limits{BytesFunc: func() int { return limit }})
	for i := range 20 {
		c.PutSized(i, i, 10, 0)
	}
	before := c.Len()
	limit = 30
	c.PutSized(20, 20, 10, 0)
	if before != 10 || c.Len() != 3 {
		t.Errorf("the cache held %d and then %d entries, want 10 and 3", before, c.Len())
	}
}

func TestCacheShrinksToItsRecentLoad(t *testing.T) {
	for name, tc := range map[string]struct {
		limits      Limits
		least, most int
	}{
		"expired entries": {Limits{TTL: time.Minute}, 60, 60},
		"idle entries":    {Limits{Idle: time.Minute}, 60, 120},
		"no lifetime":     {Limits{}, 1600, 1600},
	} {
		synctest.Test(t, func(t *testing.T) {
			c := New[int, int](tc.limits)
			for key := range 1600 {
				if isAfterPeak := key >= 1000; isAfterPeak {
					time.Sleep(time.Second)
				}
				c.Put(key, 0)
			}
			if got := c.Len(); got < tc.least || got > tc.most {
				t.Errorf("%s: the cache holds %d entries, want %d to %d", name, got, tc.least, tc.most)
			}
		})
	}
}

func TestEntryInUseIsNeverDroppedAsIdle(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := New[rune, int](Limits{Idle: time.Minute})
		c.Put('a', 1)
		c.Put('b', 2)
		for second := range 3600 {
			time.Sleep(time.Second)
			c.Put('c', 3)
			if second%59 == 0 {
				c.Get('a')
			}
		}
		wantKeys(t, c, "ac")
	})
}
