package raftfsm

import "time"

// RecordMode selects the tool calls whose content the audit log keeps. The empty mode selects none.
type RecordMode string

// The modes of a Recording.
const (
	RecordFailures RecordMode = "failures"
	RecordCalls    RecordMode = "calls"
)

// Recording makes the audit log keep what the tool calls at an upstream sent and got.
type Recording struct {
	Mode RecordMode `cbor:"1,keyasint,omitempty"`
	// EndTime is in Unix milliseconds. If it is 0, the recording lasts.
	EndTime int64 `cbor:"2,keyasint,omitempty"`
}

// ModeAt returns the mode that is in effect at a time.
func (r Recording) ModeAt(now time.Time) RecordMode {
	if r.EndTime != 0 && now.UnixMilli() >= r.EndTime {
		return ""
	}
	return r.Mode
}

// EditIndex is like Meta.EditIndex, but also counts the edits that changed only the recording.
func (u *Upstream) EditIndex() uint64 { return max(u.ModifyIndex, u.RecordingIndex) }

// putRecording changes only the recording of a stored upstream. ModifyIndex stays, because tokens, cached lists and the evidence
// about the server's health are bound to it. Somebody who starts to record a fault must not reset the state that causes it.
func (c *PutUpstream) putRecording(tx *txn, old *Upstream) error {
	if old == nil {
		return ErrNotFound
	}
	next := *old
	next.Recording = c.Upstream.Recording
	next.RecordingIndex = tx.index
	put(tx, tableUpstreams, &next)
	return nil
}
