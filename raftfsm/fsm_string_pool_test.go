package raftfsm

import (
	"fmt"
	"reflect"
	"testing"
)

func TestUsersShareOneCopyOfEachGroupNameInMemory(t *testing.T) {
	r := clustered(t)
	r.must(provider("corp", 1))
	for _, name := range []string{"ann", "bob"} {
		u := userOf("corp", name)
		u.Groups = []string{"engineering"}
		r.must(&PutUser{User: u})
	}
	for source, v := range map[string]View{"the log": r.Read(), "a snapshot": restored(t, snapshotOf(t, r.State)).Read()} {
		copies := map[uintptr]bool{}
		for u := range v.Users() {
			copies[reflect.ValueOf(u.Groups[0]).Pointer()] = true
		}
		if len(copies) != 1 {
			t.Errorf("users from %s hold %d copies of their group's name, want 1", source, len(copies))
		}
	}
}

func TestTheStringPoolIsBounded(t *testing.T) {
	const size = 64 << 10
	var pool stringPool
	for i := range 2 * maxPoolBytes / size {
		pool.share(new(fmt.Sprintf("%*d", size, i)))
	}
	if held := len(pool.known) * size; held > maxPoolBytes+size {
		t.Errorf("the pool holds %d bytes, want at most %d", held, maxPoolBytes+size)
	}
}
