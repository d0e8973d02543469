package task

import (
	"log"
	"log/slog"
	"sync"
	"time"
)

// logInterval is the least time between two stacks of one site, so that a caller who can cause a panic cannot flood the log.
const logInterval = time.Minute

// Recorder is the handler of a process's default logger. It counts the panics that are reported there.
type Recorder struct {
	slog.Handler

	mu    sync.Mutex
	sites map[string]Record // bounded by the number of functions in the program
}

// Record sums up the panics of one site.
type Record struct {
	Site, Reason string
	Count        int
	Latest       time.Time
	logged       time.Time
}

// RecordPanics makes a Recorder that writes to handler the process's default logger, and returns that logger. restore undoes this.
func RecordPanics(handler slog.Handler) (logger *slog.Logger, restore func()) {
	earlier := slog.Default()
	logger = slog.New(&Recorder{Handler: handler, sites: map[string]Record{}})
	setDefault(logger)
	return logger, func() { setDefault(earlier) }
}

// setDefault is slog.SetDefault without its redirection of the package log.
func setDefault(logger *slog.Logger) {
	output, flags := log.Writer(), log.Flags()
	slog.SetDefault(logger)
	log.SetOutput(output)
	log.SetFlags(flags)
}

// RecorderOf returns the Recorder of a logger from RecordPanics, and nil for any other logger. A nil Recorder has no records.
func RecorderOf(logger *slog.Logger) *Recorder {
	r, _ := logger.Handler().(*Recorder)
	return r
}

// Records returns one record for each site that has panicked, in no order.
func (r *Recorder) Records() (all []Record) {
	if r == nil {
		return nil
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, record := range r.sites {
		all = append(all, record)
	}
	return all
}

// add counts a panic, and reports whether its stack is due to be logged.
func (r *Recorder) add(p *Panic) (count int, isDue bool) {
	if r == nil {
		return 1, true
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	record := r.sites[p.Site]
	record.Site, record.Reason, record.Latest = p.Site, p.Reason, time.Now()
	record.Count++
	isDue = record.Latest.Sub(record.logged) >= logInterval
	if isDue {
		record.logged = record.Latest
	}
	r.sites[p.Site] = record
	return record.Count, isDue
}
