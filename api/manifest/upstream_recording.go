package manifest

import (
	"time"

	"github.com/sallyport-gateway/sallyport/internal/timetext"
	"github.com/sallyport-gateway/sallyport/raftfsm"
)

// Recording returns the stored form of Record and RecordUntil, which must be valid.
func (s *UpstreamSpec) Recording() raftfsm.Recording {
	r := raftfsm.Recording{Mode: s.Record}
	if end, err := time.Parse(time.RFC3339, timetext.WithT(s.RecordUntil)); err == nil {
		r.EndTime = end.UnixMilli()
	}
	return r
}

func recordUntilOf(r raftfsm.Recording) string {
	if r.EndTime == 0 {
		return ""
	}
	return time.UnixMilli(r.EndTime).UTC().Format(time.RFC3339Nano)
}

func (s *UpstreamSpec) validateRecording(p *Problems) {
	const at = "/spec/recordUntil"
	switch {
	case s.RecordUntil == "":
	case s.Recording().EndTime <= 0:
		p.add(at, "%.40q is not a time with its zone: write one like 2027-02-01T15:00:00Z", s.RecordUntil)
	case s.Record == "":
		p.add(at, "has no effect without record: set record to failures or calls, or remove both fields")
	}
}

// resolveDuration turns a duration into the time that far from now, and returns other texts unchanged. Only assignments take durations:
// in a document, every run of a pipeline would move the end.
func resolveDuration(text string) string {
	d, err := timetext.Duration(text)
	if err != nil || d < 0 {
		return text
	}
	return time.Now().Add(d).UTC().Format(time.RFC3339)
}

// RecordingNotice describes the lasting consequence of a recording, as a clause without a subject.
func (s *UpstreamSpec) RecordingNotice() string {
	content, end := "results of all tool calls", "with no end"
	if s.Record == raftfsm.RecordFailures {
		content = "errors of failed tool calls"
	}
	if s.RecordUntil != "" {
		end = "until " + s.RecordUntil
	}
	return "records the arguments and " + content + " " + end + ": that content is exported with the audit log, " +
		"and stays in it until retention ends"
}
