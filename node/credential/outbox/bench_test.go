package outbox

import (
	"sync/atomic"
	"testing"
	"time"
)

// counting wraps a disk, and counts how often the outbox's directory is synced.
type counting struct {
	disk
	syncs atomic.Int64
}

func (c *counting) sync() error {
	c.syncs.Add(1)
	return c.disk.sync()
}

// slow is a disk that adds latency to each sync of a file or of the directory, and limits how many syncs run at once.
type slow struct {
	disk
	latency time.Duration
	places  chan struct{}
}

func (s *slow) wait() {
	s.places <- struct{}{}
	time.Sleep(s.latency)
	<-s.places
}

func (s *slow) write(name string, data []byte) error {
	s.wait()
	return s.disk.write(name, data)
}

func (s *slow) extend(name string, at int64, tail []byte) error {
	s.wait()
	return s.disk.extend(name, at, tail)
}

func (s *slow) sync() error {
	s.wait()
	return s.disk.sync()
}

func slowed(parallel int) func(disk) disk {
	return func(d disk) disk {
		return &slow{disk: d, latency: 2 * time.Millisecond, places: make(chan struct{}, parallel)}
	}
}

// inParallel calls the function operation b.N times with the given concurrency. It reports the throughput, and how many calls shared each
// fsync of the outbox's directory.
func inParallel(b *testing.B, parallel int, medium func(disk) disk, operation func(box *Box, n int) error) {
	box := open(b, b.TempDir())
	box.maxEntries, box.maxBytes = 1<<30, 1<<40
	c := &counting{disk: medium(box.disk)}
	box.disk = c
	var next atomic.Int64
	// SetParallelism multiplies its argument by GOMAXPROCS, so run the benchmarks with -cpu 1 to get exactly this concurrency.
	b.SetParallelism(parallel)
	b.ResetTimer()
	b.RunParallel(func(pb *testing.PB) {
		for pb.Next() {
			try(b, operation(box, int(next.Add(1))))
		}
	})
	b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), "attempts/s")
	b.ReportMetric(float64(b.N)/float64(c.syncs.Load()), "attempts/dirsync")
}

var media = []struct {
	name   string
	medium func(disk) disk
}{
	{"disk=this", func(d disk) disk { return d }},
	{"disk=2ms,16 at a time", slowed(16)},
	{"disk=2ms,1 at a time", slowed(1)},
}

var parallels = []struct {
	name string
	n    int
}{{"1", 1}, {"16", 16}, {"64", 64}}

// BenchmarkMark measures how fast the outbox records that a token request is about to be sent. Run it and BenchmarkAttempt with -cpu 1, so
// that "parallel=N" in the results is the actual concurrency.
func BenchmarkMark(b *testing.B) {
	for _, on := range media {
		for _, p := range parallels {
			b.Run(on.name+"/parallel="+p.name, func(b *testing.B) {
				inParallel(b, p.n, on.medium, func(box *Box, n int) error { return box.Mark(markOf(n)) })
			})
		}
	}
}

// BenchmarkAttempt measures all disk writes for one token request: recording the request, storing a 4 KiB response, and deleting both.
func BenchmarkAttempt(b *testing.B) {
	sealed := make([]byte, 4<<10)
	for _, on := range media {
		for _, p := range parallels {
			b.Run(on.name+"/parallel="+p.name, func(b *testing.B) {
				inParallel(b, p.n, on.medium, func(box *Box, n int) error {
					if err := box.Mark(markOf(n)); err != nil {
						return err
					}
					if err := box.Answer(idOf(n), 1, sealed); err != nil {
						return err
					}
					return box.Drop(idOf(n))
				})
			})
		}
	}
}
