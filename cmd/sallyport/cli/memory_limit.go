package cli

import (
	"context"
	"io/fs"
	"log/slog"
	"math"
	"os"
	"path"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/sallyport-gateway/sallyport/internal/retry"
)

const (
	// noMemoryLimit is the Go runtime's value for no limit.
	noMemoryLimit = math.MaxInt64
	// memoryLimitInterval is how often the cgroup's limit is read. It can change while the node runs.
	memoryLimitInterval = 30 * time.Second
)

// followMemoryLimit keeps Go's soft memory limit at 90% of the cgroup's, so that the garbage collector works harder before the kernel would
// kill the node. The rest is for memory that the runtime does not manage. GOMEMLIMIT is respected. root is the root file system.
// On Amazon ECS, ecsMetadata is the URL of the metadata endpoint, and the task's limit counts too.
func followMemoryLimit(root fs.FS, ecsMetadata string, log *slog.Logger) (stop func()) {
	if os.Getenv("GOMEMLIMIT") != "" {
		return func() {}
	}
	ctx, cancel := context.WithCancel(context.Background())
	var following sync.WaitGroup
	following.Go(func() {
		defer debug.SetMemoryLimit(noMemoryLimit)
		task := ecsTask{metadataURL: ecsMetadata, log: log}
		for range retry.Poll(ctx, memoryLimitInterval) {
			// The task's endpoint may hang, so the limits that are known come first.
			limit := cgroupMemoryLimit(root)
			setMemoryLimit(min(limit, task.knownMemoryLimit()), log)
			setMemoryLimit(min(limit, task.memoryLimit(ctx)), log)
		}
	})
	return func() {
		cancel()
		following.Wait()
	}
}

// setMemoryLimit derives Go's limit from the container's.
func setMemoryLimit(limit int64, log *slog.Logger) {
	if limit != noMemoryLimit {
		limit -= limit / 10
	}
	if debug.SetMemoryLimit(limit) != limit {
		log.Debug("the Go memory limit follows the container's", "bytes", limit)
	}
}

// cgroupMemoryLimit returns the lowest memory limit of the process's cgroup and its ancestors, in bytes, or noMemoryLimit. See cgroups(7).
func cgroupMemoryLimit(root fs.FS) int64 {
	limit := int64(noMemoryLimit)
	memberships, _ := fs.ReadFile(root, "proc/self/cgroup") // other systems than Linux have no such file
	for line := range strings.Lines(string(memberships)) {
		_, rest, _ := strings.Cut(strings.TrimSpace(line), ":")
		controllers, group, ok := strings.Cut(rest, ":")
		mount, files := "sys/fs/cgroup", []string{"memory.max", "memory.high"}
		switch {
		case slices.Contains(strings.Split(controllers, ","), "memory"): // cgroup version 1
			mount, files = "sys/fs/cgroup/memory", []string{"memory.limit_in_bytes"}
		case !ok || controllers != "":
			continue
		}
		// A container may see its own cgroup at the root of the mount, under another path than the one in this line.
		for group = path.Clean("/" + group); ; group = path.Dir(group) {
			for _, file := range files {
				limit = min(limit, readMemoryLimit(root, path.Join(mount, group, file)))
			}
			if group == "/" {
				break
			}
		}
	}
	return limit
}

// readMemoryLimit reads one limit file. For no limit, version 2 writes "max", and version 1 a number just below 2^63.
func readMemoryLimit(root fs.FS, name string) int64 {
	text, _ := fs.ReadFile(root, name)
	limit, err := strconv.ParseInt(strings.TrimSpace(string(text)), 10, 64)
	if err != nil || limit <= 0 || limit > 1<<62 {
		return noMemoryLimit
	}
	return limit
}
