package cli

import (
	"log/slog"
	"runtime/debug"
	"testing"
	"testing/fstest"
	"testing/synctest"
	"time"
)

// cgroupFiles returns a fake root file system in which /proc/self/cgroup contains memberships. The remaining arguments are pairs of a file
// name below /sys/fs/cgroup and that file's content.
func cgroupFiles(memberships string, files ...string) fstest.MapFS {
	root := fstest.MapFS{"proc/self/cgroup": {Data: []byte(memberships)}}
	for i := 0; i < len(files); i += 2 {
		root["sys/fs/cgroup/"+files[i]] = &fstest.MapFile{Data: []byte(files[i+1] + "\n")}
	}
	return root
}

func TestCgroupMemoryLimitIsTheLowestThatApplies(t *testing.T) {
	for name, test := range map[string]struct {
		root fstest.MapFS
		want int64
	}{
		"not Linux":           {fstest.MapFS{}, noMemoryLimit},
		"no limit":            {cgroupFiles("0::/\n", "memory.max", "max"), noMemoryLimit},
		"container":           {cgroupFiles("0::/\n", "memory.max", "500"), 500},
		"MemoryHigh":          {cgroupFiles("0::/a/b\n", "a/b/memory.max", "500", "a/b/memory.high", "400"), 400},
		"a parent's limit":    {cgroupFiles("0::/a/b\n", "a/b/memory.max", "max", "a/memory.max", "300", "c/memory.max", "1"), 300},
		"version 1":           {cgroupFiles("3:cpu:/x\n2:memory:/docker/1\n", "memory/memory.limit_in_bytes", "200", "x/memory.max", "1"), 200},
		"version 1, no limit": {cgroupFiles("2:memory:/\n", "memory/memory.limit_in_bytes", "9223372036854771712"), noMemoryLimit},
	} {
		if got := cgroupMemoryLimit(test.root); got != test.want {
			t.Errorf("%s: got the limit %d, want %d", name, got, test.want)
		}
	}
}

func TestGoMemoryLimitFollowsTheCgroupUnlessItIsSet(t *testing.T) {
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(noMemoryLimit))
	for variable, want := range map[string]int64{"": 90e9, "off": noMemoryLimit} {
		t.Setenv("GOMEMLIMIT", variable)
		synctest.Test(t, func(t *testing.T) {
			root := cgroupFiles("0::/\n", "memory.max", "100000000000")
			defer followMemoryLimit(root, "", slog.New(slog.DiscardHandler))()
			time.Sleep(time.Second)
			if got := debug.SetMemoryLimit(-1); got != want {
				t.Errorf("with GOMEMLIMIT=%s, got the limit %d, want %d", variable, got, want)
			}
		})
	}
}

func FuzzCgroupMemoryLimit(f *testing.F) {
	f.Add("0::/a\n", "100")
	f.Add("1:memory:../..\n0::\n:", "-1")
	f.Fuzz(func(t *testing.T, memberships, limit string) {
		if got := cgroupMemoryLimit(cgroupFiles(memberships, "memory.max", limit)); got <= 0 {
			t.Errorf("got the limit %d, want a positive one", got)
		}
	})
}
