package auditrecord

import "time"

// Took returns the duration of a call, or zero if the record does not say how the call ended.
func (r Record) Took() time.Duration { return time.Duration(r.Micros) * time.Microsecond }

// InGateway returns the part of Took that passed before the call was sent.
func (r Record) InGateway() time.Duration { return time.Duration(r.GatewayMicros) * time.Microsecond }

// AtServer returns the rest of Took.
func (r Record) AtServer() time.Duration { return time.Duration(r.ServerMicros) * time.Microsecond }

// HasParts reports whether InGateway and AtServer are known. For a call that was sent, they need its use record and its outcome.
func (r Record) HasParts() bool { return r.GatewayMicros+r.ServerMicros > 0 }

// IsSlowerThan reports whether the record is about a call that took longer than limit. Streams are no calls, however long they last.
func (r Record) IsSlowerThan(limit time.Duration) bool { return IsCall(r.Method) && r.Took() > limit }

// SplitDuration divides Micros at the time of the use record. Micros is monotonic time, but the records have the wall clock's, so a jump
// of that clock must not make a part negative.
func (r *Record) SplitDuration(used, ended time.Time) {
	r.ServerMicros = min(max(ended.Sub(used).Microseconds(), 0), r.Micros)
	r.GatewayMicros = r.Micros - r.ServerMicros
}
